// Lines, bars, points and candles over time, drawn by uPlot in the page's colours.

import { isLocalTime, numberText, timeText } from "../values.js";
import { uPlot } from "../vendor/libraries.min.js";

/** @typedef {[number, number | null]} Point */

const HUES = [215, 25, 145, 320, 265, 50, 185, 0];
const DAY_SECONDS = 86400;
/** The share of the distance between two times that their bars or candles fill. */
const FILLED = 0.75;
/** In this mode of uPlot, a gap also covers the times within it that only other lines have. */
const EXPAND_NULLS = 2;
export const darkScheme = matchMedia("(prefers-color-scheme: dark)");

/** @param {string} colour A canvas does not know the page's variables. */
export const themed = (colour) => colour.replace(/var\((.*?)\)/, (_, name) => getComputedStyle(document.documentElement).getPropertyValue(name));

/** @param {number} number */
export function seriesColour(number) {
  const [hue, round] = [HUES[number % HUES.length], Math.floor(number / HUES.length)];
  return `hsl(${hue + 14 * round} ${75 - 22 * round}% var(--shade))`;
}

/** @type {(kind: string, lines: {isRight?: boolean}[], number: number) => string} */
const colourOf = (kind, lines, number) => (kind === "candles" && lines[number].isRight ? "var(--line)" : seriesColour(number));

/** @type {(series: Point[][], step?: number) => uPlot.AlignedData} A line is interrupted between points that are more than a step apart. */
export function aligned(series, step = Infinity) {
  const end = Math.max(...series.map((points) => points[points.length - 1][0]));
  const tables = series.map((points) => {
    const broken = points.flatMap((point, at) => ((points[at + 1]?.[0] ?? end) - point[0] > step ? [point, [point[0] + step, null]] : [point]));
    return /** @type {uPlot.AlignedData} */ ([broken.map(([time]) => time), broken.map(([, value]) => value)]);
  });
  return uPlot.join(tables, tables.map(() => [EXPAND_NULLS, EXPAND_NULLS]));
}

/** @type {(texts: string[], step: number) => string[]} */
function timeTicks(texts, step) {
  if (step >= DAY_SECONDS) return texts.map((text) => text.slice(0, step >= 365 * DAY_SECONDS ? 4 : step >= 28 * DAY_SECONDS ? 7 : 10));
  return texts.map((text, at) => {
    const [day, clock] = text.split(" ");
    return (step >= 60 ? clock.slice(0, 5) : clock) + (texts[at - 1]?.startsWith(day) ? "" : `\n${day}`);
  });
}

/** @type {uPlot.Axis.DynamicValues} */
function numberTicks(_plot, ticks) {
  const peak = Math.max(...ticks.map(Math.abs));
  const notation = peak >= 1e15 || (peak > 0 && peak < 1e-4) ? "scientific" : peak >= 1e4 ? "compact" : "standard";
  return ticks.map((tick) => (tick || 0).toLocaleString("en", { notation, maximumSignificantDigits: 12 }));
}

/** @type {(drawn: uPlot, line: number, showsAll: boolean) => number[] | null} A value between two gaps has no line, so it gets a point. */
function isolated({ data }, line, showsAll) {
  if (showsAll) return null;
  const values = data[line];
  const own = [...values.keys()].filter((at) => values[at] !== undefined);
  return own.filter((at, rank) => values[at] !== null && (values[own[rank - 1]] ?? values[own[rank + 1]] ?? null) === null);
}

/** @type {(rank: number, count: number, distance: () => number) => uPlot.Series.PathBuilder | undefined} The bars of one time stand side by side. */
function bars(rank, count, distance) {
  /** @param {uPlot} drawn */
  const width = ({ scales: { x }, bbox }) => Math.max((FILLED * distance()) / count, (Number(x.max) - Number(x.min)) / bbox.width);
  /** @param {uPlot} drawn */
  const starts = ({ data }) => Array.from(data[0], (time) => time + FILLED * distance() * (rank / count - 0.5));
  return uPlot.paths.bars?.({ disp: { x0: { unit: 1, values: starts }, size: { unit: 1, values: (drawn) => [width(drawn)] } } });
}

/** @type {(drawn: uPlot, distance: number) => void} The first four series are open, high, low and close. A rising candle is hollow. */
function drawCandles(drawn, distance) {
  const { ctx, bbox, data } = drawn;
  const [first = 0, last = -1] = drawn.series[0].idxs ?? [];
  const half = Math.min(12 * uPlot.pxRatio, Math.floor((FILLED * (drawn.valToPos(distance, "x", true) - drawn.valToPos(0, "x", true)) - 1) / 2));
  const [rising, falling, hollow] = ["var(--good)", "var(--bad)", "var(--card)"].map(themed);
  ctx.save();
  ctx.clip(new Path2D(`M${bbox.left} ${bbox.top}h${bbox.width}v${bbox.height}h${-bbox.width}z`));
  for (let at = first; at <= last; at++) {
    const prices = [1, 2, 3, 4].map((line) => data[line][at] ?? NaN);
    if (prices.some(Number.isNaN)) continue;
    const [open, high, low, close] = prices.map((price) => Math.round(drawn.valToPos(price, "y", true)));
    const [x, top, height] = [Math.round(drawn.valToPos(data[0][at], "x", true)), Math.min(open, close), Math.abs(open - close) || 1];
    ctx.fillStyle = prices[3] < prices[0] ? falling : rising;
    ctx.fillRect(x, high, 1, low - high);
    ctx.fillRect(x - half, top, 2 * half + 1, height);
    ctx.fillStyle = hollow;
    if (prices[3] > prices[0] && half > 1 && height > 2) ctx.fillRect(x - half + 1, top + 1, 2 * half - 1, height - 2);
  }
  ctx.restore();
}

/** @type {(kind: string, lines: {isRight?: boolean}[], number: number, distance: () => number) => uPlot.Series} */
function style(kind, lines, number, distance) {
  const stroke = () => themed(colourOf(kind, lines, number));
  const solid = { stroke, fill: stroke, width: 0, pxAlign: 0, points: { show: false } };
  if (kind === "bars") return { ...solid, paths: bars(number, lines.length, distance) };
  if (kind === "points") return { ...solid, paths: () => null, points: { show: true, size: 5, fill: stroke } };
  if (kind === "candles" && number < 4) return { class: "price", paths: () => null, points: { show: false } };
  if (kind === "candles" && lines[number].isRight) return { ...solid, paths: bars(0, 1, distance) };
  return { stroke, width: 1.5, dash: [[], [8, 4], [2, 3]][Math.floor(number / HUES.length)], points: { space: 20, filter: isolated } };
}

/**
 * The plot follows the width of `place`, and frees itself once that has left the page. Its legend rests on the last values.
 * @param {HTMLElement} place
 * @param {{name: string, isRight?: boolean}[]} lines
 * @param {object} options
 * @param {number} options.height
 * @param {string} [options.kind]
 * @param {boolean} [options.hasZone] Times without a zone are shown as they are written.
 * @param {boolean} [options.fromZero]
 * @param {(from: number, to: number) => void} [options.zoom] Takes the times that were dragged over, instead of the plot.
 */
export function plot(place, lines, { height, kind = "lines", hasZone = true, fromZero = kind === "bars", zoom }) {
  let [distance, pointed, whole] = [1, NaN, { min: NaN, max: NaN }];
  const isLocal = () => hasZone && isLocalTime();
  /** @param {number} time */
  const text = (time) => timeText(time, isLocal());
  const rule = { stroke: () => themed("var(--line)"), width: 1 };
  const axis = { stroke: () => themed("var(--quiet)"), grid: rule, ticks: rule };
  /** @type {uPlot.Axis} */
  const valueAxis = { ...axis, values: numberTicks, size: (_, labels) => 20 + 7 * Math.max(2, ...(labels ?? []).map((label) => label.length)) };
  /** @type {(show: (value: number) => string) => uPlot.Series.Value} */
  const legend = (show) => (self, value, line, at) => {
    const [times, values] = [self.data[0], self.data[line]];
    const shown = at === null ? values[times.findLastIndex((time, at) => time <= whole.max && values[at] !== undefined)] : value;
    return typeof shown === "number" ? show(shown) : "–";
  };
  const series = lines.map(({ name, isRight }, number) => ({
    label: isRight ? `${name} (right)` : name,
    scale: isRight ? "right" : "y",
    value: legend(numberText),
    ...style(kind, lines, number, () => distance),
  }));
  /** @type {(room: number) => uPlot.Scale} */
  const withZero = (room) => ({ range: (_, low, high) => [Math.min(0, low * 1.1), Math.max(0, high * room) || (low < 0 ? 0 : 1)] });
  /** @param {uPlot} self */
  const selected = ({ select: { left, width } }) => {
    if (!zoom || !width) return;
    drawn.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
    zoom(drawn.posToVal(left, "x"), drawn.posToVal(left + width, "x"));
  };
  const reset = () => drawn.setScale("x", whole);
  const hasRight = lines.some((line) => line.isRight);
  /** @type {uPlot.Options} */
  const options = {
    width: place.clientWidth || 300,
    height,
    padding: [null, hasRight ? 0 : 32, null, null],
    tzDate: (seconds) => (isLocal() ? new Date(seconds * 1000) : uPlot.tzDate(new Date(seconds * 1000), "Etc/UTC")),
    series: [{ label: "Time", value: legend(text) }, ...series],
    legend: { markers: { width: 0, fill: (_, line) => colourOf(kind, lines, line - 1) } },
    // The volume stays below its candles.
    scales: fromZero ? { y: withZero(1.1), right: withZero(1.1) } : kind === "candles" ? { right: withZero(4) } : {},
    axes: [
      { ...axis, values: (_plot, ticks, _axis, _space, step) => timeTicks(ticks.map(text), step), space: 85 },
      valueAxis,
      ...(hasRight ? [{ ...valueAxis, scale: "right", side: 1, grid: { show: false } }] : []),
    ],
    // Where a line has no row for a time, the legend shows its nearest value.
    cursor: { hover: { skip: [undefined] }, drag: { setScale: !zoom, dist: 4 }, bind: { dblclick: () => () => (reset(), null) } },
    hooks: { setSelect: [selected], draw: kind === "candles" ? [(self) => drawCandles(self, distance)] : [] },
  };
  const drawn = new uPlot(options, [[], ...lines.map(() => [])], place);
  drawn.over.onpointerdown = (event) => (pointed = drawn.posToVal(event.offsetX, "x"));
  follow(drawn, place);
  return {
    /** @type {(data: uPlot.AlignedData, span?: {from: number, to: number}, clips?: boolean) => void} It shows the span, and unless it clips, all data too. */
    update(data, span, clips) {
      const times = Array.from(data[0]);
      distance = times.reduce((least, time, at) => Math.min(least, time - times[at - 1] || least), times[times.length - 1] - times[0]) || 60;
      const margin = kind === "lines" && times.length > 1 ? 0 : distance / 2;
      whole = { min: Math.min(times[0] - margin, span?.from ?? Infinity), max: Math.max(times[times.length - 1] + margin, span?.to ?? -Infinity) };
      // The first bucket may begin before the span.
      if (span && clips) whole = { min: Math.max(whole.min, span.from - distance - margin), max: Math.min(whole.max, span.to + margin) };
      drawn.batch(() => {
        drawn.setData(data);
        reset();
      });
    },
    isZoomed: () => Number(drawn.scales.x.min) > whole.min || Number(drawn.scales.x.max) < whole.max,
    reset,
    /** Halves the range around the time that was last pointed at. It serves keyboards and touch screens, which cannot drag. */
    zoomIn() {
      const { min = 0, max = 0 } = drawn.scales.x;
      const centre = pointed >= min && pointed <= max ? pointed : (min + max) / 2;
      drawn.setScale("x", { min: (min + centre) / 2, max: (max + centre) / 2 });
    },
  };
}

/** @type {(drawn: uPlot, place: HTMLElement) => void} */
function follow(drawn, place) {
  const gone = new AbortController();
  const repaint = () => {
    drawn.redraw(true, true);
    drawn.setLegend({});
  };
  const observer = new ResizeObserver(() => {
    if (place.clientWidth) drawn.setSize({ width: place.clientWidth, height: drawn.height });
    if (place.isConnected) return;
    observer.disconnect();
    gone.abort();
    drawn.destroy();
  });
  observer.observe(place);
  darkScheme.addEventListener("change", repaint, { signal: gone.signal });
  addEventListener("zonechange", repaint, { signal: gone.signal });
}
