// A result over time as lines: one for each column of numbers and each combination of the other columns.

import { element, isNumber } from "./elements.js";

const HUES = [215, 25, 145, 320, 265, 50, 185, 0];
const [HEIGHT, TOP, BOTTOM] = [280, 10, 26];
const [MINUTE, HOUR, DAY] = [60e3, 3600e3, 86400e3];
const TIME_STEPS = [1, 10, 100, 1e3, 5e3, 15e3, MINUTE, 5 * MINUTE, 15 * MINUTE, HOUR, 3 * HOUR, 6 * HOUR, 12 * HOUR, DAY];

// Milliseconds; NaN for what is no time in the ISO style.
function instant(text) {
  const [, day, time = "00:00", hours = "+00", minutes = ":00"] = /^(\d{4}-\d\d-\d\d)(?: ([\d:.]+)([+-]\d\d)?(:\d\d)?)?$/.exec(text) ?? [];
  return Date.parse(`${day}T${time}${hours}${minutes}`);
}

function seriesOf({ columns, rows }) {
  const time = columns.findIndex((column) => /^(timestamp|date)/.test(column.type));
  const numbers = [...columns.keys()].filter((at) => isNumber(columns[at]));
  const series = new Map();
  for (const row of rows.filter((row) => !Number.isNaN(instant(row[time])))) {
    const labels = row.filter((_, at) => at !== time && !numbers.includes(at)).map((label) => label ?? "NULL");
    for (const at of numbers) {
      const key = JSON.stringify([at, labels]);
      const name = (labels.length && numbers.length === 1 ? labels : [...labels, columns[at].name]).join(" · ");
      if (!series.has(key)) series.set(key, { name, points: [] });
      series.get(key).points.push([instant(row[time]), parseFloat(row[at])]);
    }
  }
  return [...series.values()];
}

function extent(values, margin) {
  const [low, high] = [Math.min, Math.max].map((pick) => values.reduce((a, b) => pick(a, b)));
  return low < high ? [low, high] : [low - margin(low), high + margin(low)];
}

const roundStep = (least) => [1, 2, 5, 10].map((factor) => factor * 10 ** Math.floor(Math.log10(least))).find((step) => step >= least);

const ticks = ([low, high], step) => Array.from({ length: 20 }, (_, n) => (Math.ceil(low / step) + n) * step).filter((tick) => tick <= high);

// The children of a figure; none when there is nothing to draw.
export function chart(result, width) {
  const all = seriesOf(result);
  const series = all.slice(0, HUES.length);
  const points = series.flatMap((one) => one.points).filter(([, value]) => Number.isFinite(value));
  if (points.length < 2) return [];
  const times = extent(points.map(([time]) => time), () => MINUTE);
  const values = extent(points.map(([, value]) => value), (only) => Math.abs(only) / 10 || 1);
  const levels = ticks(values, roundStep((values[1] - values[0]) / 6)).map((level) => +level.toPrecision(12));
  const left = 12 + 8 * Math.max(3, ...levels.map((level) => String(level).length));
  const x = (time) => left + ((time - times[0]) / (times[1] - times[0])) * (width - left - 36);
  const y = (value) => TOP + ((values[1] - value) / (values[1] - values[0])) * (HEIGHT - TOP - BOTTOM);

  const svg = element("svg", { viewBox: `0 0 ${width} ${HEIGHT}`, role: "img", "aria-label": "The result over time" });
  for (const level of levels) {
    svg.append(element("line", { x1: left, x2: x(times[1]), y1: y(level), y2: y(level) }));
    svg.append(element("text", { x: left - 8, y: y(level) + 4, "text-anchor": "end" }, level));
  }
  const least = (times[1] - times[0]) / (width / 110);
  const step = TIME_STEPS.find((step) => step >= least) ?? roundStep(least / DAY) * DAY;
  for (const time of ticks(times, step)) {
    const part = time % DAY === 0 ? [0, 10] : [11, step >= MINUTE ? 16 : step >= 1e3 ? 19 : 23];
    svg.append(element("text", { x: x(time), y: HEIGHT - 6, "text-anchor": "middle" }, new Date(time).toISOString().slice(...part)));
  }
  const legend = series.map(({ name, points }, number) => {
    points.sort(([a], [b]) => a - b);
    // NULL is a gap.
    const steps = points.map(([time, value], at) =>
      Number.isFinite(value) ? `${Number.isFinite(points[at - 1]?.[1]) ? "L" : "M"}${x(time)} ${y(value)}h0` : "",
    );
    const [line, mark] = [element("path", { d: steps.join("") }), element("span", {}, "● ")];
    line.style.color = mark.style.color = `hsl(${HUES[number]} 75% var(--shade))`;
    svg.append(line);
    return element("span", {}, mark, name);
  });
  const more = all.length > series.length ? `${all.length - series.length} more not drawn; ` : "";
  return [svg, element("figcaption", {}, ...legend, `(${more}times in UTC)`)];
}
