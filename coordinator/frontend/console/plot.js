// Lines over time, drawn by uPlot in the page's colours. Times are in UTC.

import { timeText } from "./values.js";
import { uPlot } from "./vendor/libraries.min.js";

const HUES = [215, 25, 145, 320, 265, 50, 185, 0];
const DAY_SECONDS = 86400;
const darkScheme = matchMedia("(prefers-color-scheme: dark)");

/** @param {string} name */
const themed = (name) => getComputedStyle(document.documentElement).getPropertyValue(name);

/** @type {uPlot.Axis.DynamicValues} */
function timeTicks(_plot, ticks, _axis, _space, step) {
  const texts = ticks.map(timeText);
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

/**
 * The plot follows the width of `place`, and frees itself once that has left the page.
 * @param {HTMLElement} place
 * @param {{name: string, isRight?: boolean}[]} lines
 * @param {uPlot.AlignedData} data
 * @param {{height: number, isLive?: boolean}} options A live plot begins at zero, and its legend rests on the latest values.
 */
export function plot(place, lines, data, { height, isLive = false }) {
  const rule = { stroke: () => themed("--line"), width: 1 };
  const axis = { stroke: () => themed("--quiet"), grid: rule, ticks: rule };
  /** @type {uPlot.Axis} */
  const valueAxis = { ...axis, values: numberTicks, size: (_, labels) => 20 + 7 * Math.max(2, ...(labels ?? []).map((label) => label.length)) };
  /** @type {(show: (value: number) => string) => uPlot.Series.Value} */
  const legend = (show) => (self, value, line, at) => {
    const shown = at === null && isLive ? self.data[line].at(-1) : value;
    return typeof shown === "number" ? show(shown) : "–";
  };
  const series = lines.map(({ name, isRight }, number) => ({
    label: isRight ? `${name} (right)` : name,
    scale: isRight ? "right" : "y",
    stroke: () => `hsl(${HUES[number % HUES.length]} 75% ${themed("--shade")})`,
    dash: [[], [8, 4], [2, 3]][Math.floor(number / HUES.length)],
    width: 1.5,
    ...(isLive && { points: { show: false } }),
    value: legend((value) => value.toLocaleString("en", { maximumSignificantDigits: isLive ? 3 : 15 })),
  }));
  const hasRight = lines.some((line) => line.isRight);
  /** @type {uPlot.Options} */
  const options = {
    width: place.clientWidth || 300,
    height,
    padding: [null, hasRight ? 0 : 38, null, null],
    tzDate: (seconds) => uPlot.tzDate(new Date(seconds * 1000), "Etc/UTC"),
    series: [{ label: "Time", value: legend(timeText) }, ...series],
    scales: isLive ? { y: { range: (_, _low, high) => [0, high * 1.1 || 1] } } : {},
    axes: [
      { ...axis, values: timeTicks, space: 85 },
      valueAxis,
      ...(hasRight ? [{ ...valueAxis, scale: "right", side: 1, grid: { show: false } }] : []),
    ],
    // Where a line has no row for a time, the legend shows its nearest value.
    cursor: { hover: { skip: [undefined] } },
  };
  const drawn = new uPlot(options, data, place);
  const repaint = () => drawn.redraw();
  const observer = new ResizeObserver(() => {
    if (place.clientWidth) drawn.setSize({ width: place.clientWidth, height });
    if (place.isConnected) return;
    observer.disconnect();
    darkScheme.removeEventListener("change", repaint);
    drawn.destroy();
  });
  observer.observe(place);
  darkScheme.addEventListener("change", repaint);
  return drawn;
}
