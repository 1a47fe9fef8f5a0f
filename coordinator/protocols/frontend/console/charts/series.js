// A result as lines over time: one for each column of numbers and each combination of the other columns.

import { isShape } from "../shapes.js";
import { hasZone, isNumber, isTime, seconds } from "../values.js";

/** @import { Rows } from "../server.js" */
/** @typedef {{name: string, column: number, points: [number, number | null][]}} Series */

const PRICES = ["open", "high", "low", "close"];
export const SERIES_MAX = 24;
/** Columns get separate axes when their values differ by more than this factor. */
const AXIS_FACTOR = 10;
/** A distance between two times is compared with this many on each side, because a sensor may change its pace. */
const NEIGHBOURS = 10;
/** Distances are regular if their quartiles differ by no more than this factor. */
const JITTER_FACTOR = 1.25;
/** A gap is so many times longer than the usual distance. */
const GAP_FACTORS = { regular: 1.75, irregular: 6 };

/**
 * The columns that are drawn. If times repeat and no text tells their rows apart, the first integer is taken for an id.
 * @param {Rows} result
 * @param {number} time
 */
function drawnColumns({ columns, rows }, time) {
  const numbers = [...columns.keys()].filter((at) => isNumber(columns[at]));
  const mayBeId = numbers.length > 1 && numbers.length === columns.filter((column) => !isShape(column)).length - 1 && /int/.test(columns[numbers[0]].type);
  /** @param {number} at */
  const repeats = (at) => new Set(rows.map((row) => row[at])).size <= rows.length / 2;
  return mayBeId && repeats(time) && repeats(numbers[0]) ? numbers.slice(1) : numbers;
}

/** @param {Rows} result */
export function seriesOf({ columns, rows }) {
  const time = columns.findIndex(isTime);
  const drawn = time < 0 ? [] : drawnColumns({ columns, rows }, time);
  const isLabel = columns.map((column, at) => at !== time && !drawn.includes(at) && !isShape(column));
  /** @type {Map<string, Series[]>} */
  const groups = new Map();
  let isPartial = drawn.length > SERIES_MAX;
  for (const row of drawn.length ? rows : []) {
    const moment = seconds(row[time]);
    if (Number.isNaN(moment)) continue;
    const labels = row.filter((_, at) => isLabel[at]);
    const key = JSON.stringify(labels);
    if (!groups.has(key) && (groups.size === 0 || (groups.size + 1) * drawn.length <= SERIES_MAX)) {
      /** @param {number} at */
      const name = (at) => (labels.length && drawn.length === 1 ? labels : [...labels, columns[at].name]).map((part) => part ?? "NULL").join(" · ");
      groups.set(key, drawn.slice(0, SERIES_MAX).map((column) => ({ name: name(column), column, points: [] })));
    }
    isPartial ||= !groups.has(key);
    for (const { column, points } of groups.get(key) ?? []) {
      const value = parseFloat(row[column] ?? "");
      points.push([moment, Number.isFinite(value) ? value : null]);
    }
  }
  const series = [...groups.values()].flat();
  for (const { points } of series) points.sort(([a], [b]) => a - b);
  return { series, isPartial, hasZone: time >= 0 && hasZone(columns[time]) };
}

/** @type {(points: Series["points"]) => Series["points"]} Adds a null, which interrupts a line, wherever rows are missing. */
export function withGaps(points) {
  const times = points.map(([time]) => time).filter((time, at, all) => time !== all[at - 1]);
  const distances = new Float64Array(times.slice(1)).map((time, at) => time - times[at]);
  const least = distances.reduce((a, b) => Math.min(a, b), Infinity);
  /** @type {Series["points"]} */
  const gaps = [];
  for (const [at, distance] of distances.entries()) {
    if (distance <= GAP_FACTORS.regular * least) continue;
    const around = distances.slice(Math.max(0, at - NEIGHBOURS), at + NEIGHBOURS + 1).sort();
    const [short, usual] = [0.25, 0.75].map((share) => around[Math.floor(share * (around.length - 1))]);
    const isRegular = around.length > 2 && usual <= JITTER_FACTOR * short;
    if (distance > usual * GAP_FACTORS[isRegular ? "regular" : "irregular"]) gaps.push([times[at] + usual, null]);
  }
  return points.concat(gaps).sort(([a], [b]) => a - b);
}

/** @type {(result: Rows) => number[]} The columns with names such as `open` or `open_price`, in the order of a candle. */
const priceColumns = ({ columns }) => PRICES.map((price) => columns.findIndex((column) => isNumber(column) && column.name.toLowerCase().split(/[_ ]/).includes(price)));

/** @param {Rows} result */
export const namesCandles = (result) => !priceColumns(result).includes(-1);

/**
 * The series of the first group, beginning with open, high, low and close. Without these names, the order of the columns counts.
 * @param {Series[]} series
 * @param {Rows} result
 */
export function candleOrder(series, result) {
  const group = series.slice(0, new Set(series.map(({ column }) => column)).size);
  const named = namesCandles(result) ? priceColumns(result).flatMap((at) => group.filter(({ column }) => column === at)) : [];
  return group.length < PRICES.length ? null : [...new Set([...named, ...group])];
}

/**
 * The columns for the right axis. The widest gap in magnitude divides the columns, and the first one stays on the left.
 * @param {Series[]} series
 * @returns {Set<number>}
 */
export function rightColumns(series) {
  /** @type {Map<number, number>} */
  const peaks = new Map();
  for (const { column, points } of series) {
    peaks.set(column, points.reduce((peak, [, value]) => Math.max(peak, Math.abs(value ?? 0)), peaks.get(column) ?? 0));
  }
  const sorted = [...peaks].filter(([, peak]) => peak > 0).sort(([, a], [, b]) => a - b);
  const gaps = sorted.slice(1).map(([, peak], at) => peak / sorted[at][1]);
  if (Math.max(...gaps) <= AXIS_FACTOR) return new Set();
  const small = sorted.map(([column]) => column);
  const large = small.splice(gaps.indexOf(Math.max(...gaps)) + 1);
  return new Set(large.includes(series[0].column) ? small : large);
}
