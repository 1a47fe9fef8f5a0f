// Finds the places where rows are missing from a series, so that its line is interrupted there.

/** @import { Series } from "./series.js" */

/** A distance between two times is compared with this many on each side, because a sensor may change its pace. */
const NEIGHBOURS = 10;
/** Distances that differ by no more than this factor count as the same. */
const JITTER_FACTOR = 1.25;
/** A multiple of a pace may be off by this share of the pace, as months are. */
const MULTIPLE_TOLERANCE = 0.15;
/** So many equal distances in a row are a pace of their own. */
const STEADY_COUNT = 4;
/** A gap is so many times longer than the usual distance. */
const GAP_FACTORS = { regular: 1.75, irregular: 6 };

/** @type {(a: number, b: number) => boolean} */
const isAlike = (a, b) => a <= JITTER_FACTOR * b && b <= JITTER_FACTOR * a;

/** @param {Series} series */
const timesOf = ({ points }) => points.map(([time]) => time).filter((time, at, all) => time !== all[at - 1]);

/** @type {(distances: Float64Array, at: number) => boolean} */
function isSteady(distances, at) {
  let [first, last] = [at, at];
  while (last - first + 1 < STEADY_COUNT && isAlike(distances[first - 1], distances[at])) first--;
  while (last - first + 1 < STEADY_COUNT && isAlike(distances[last + 1], distances[at])) last++;
  return last - first + 1 === STEADY_COUNT;
}

/** @type {(distances: Float64Array, at: number) => number | undefined} If a distance is a gap, how soon the series' next row was due. */
function dueAfter(distances, at) {
  const around = distances.slice(Math.max(0, at - NEIGHBOURS), at + NEIGHBOURS + 1).sort();
  const [short, usual] = [0.25, 0.75].map((share) => around[Math.floor(share * (around.length - 1))]);
  // Buckets keep to multiples of their width, however many of them are missing.
  const isOnGrid = around.every((distance) => Math.abs(distance / short - Math.max(1, Math.round(distance / short))) <= MULTIPLE_TOLERANCE);
  const isCommon = around.filter((distance) => isAlike(distance, short)).length >= Math.max(2, around.length / 4);
  const isRegular = around.length > 2 && (isAlike(usual, short) || (isOnGrid && isCommon)) && !isSteady(distances, at);
  if (isRegular) return distances[at] > GAP_FACTORS.regular * short ? short : undefined;
  return distances[at] > GAP_FACTORS.irregular * usual ? usual : undefined;
}

/**
 * The points of each series, with a null wherever rows are missing. The series' own pace can show that, and so can another series that has
 * the times before and after the gap, and more in between.
 * @param {Series[]} series
 */
export function withGaps(series) {
  // The other columns have the same times.
  const peers = series.filter(({ column }) => column === series[0].column);
  const clocks = (peers.length > 1 ? peers : []).map(timesOf).map((times) => ({ times, ranks: new Map(times.map((time, rank) => [time, rank])) }));
  /** @type {(from: number, to: number) => number | undefined} */
  const skipped = (from, to) => {
    const fuller = clocks.find(({ ranks }) => Number(ranks.get(to)) - Number(ranks.get(from)) > 1);
    return fuller?.times[Number(fuller.ranks.get(from)) + 1];
  };
  return series.map((one) => {
    const times = timesOf(one);
    const distances = new Float64Array(times.slice(1)).map((time, at) => time - times[at]);
    const least = distances.reduce((a, b) => Math.min(a, b), Infinity);
    /** @type {Series["points"]} */
    const gaps = [];
    for (const [at, distance] of distances.entries()) {
      if (distance <= GAP_FACTORS.regular * least) continue;
      const missing = skipped(times[at], times[at + 1]) ?? times[at] + (dueAfter(distances, at) ?? NaN);
      if (!Number.isNaN(missing)) gaps.push([missing, null]);
    }
    return one.points.concat(gaps).sort(([a], [b]) => a - b);
  });
}
