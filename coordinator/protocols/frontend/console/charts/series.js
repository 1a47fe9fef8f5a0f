// A result as lines over time: one for each column of numbers and each combination of the labels.

import { hasZone, isNumber, isTime, seconds } from "../values.js";
import { isId } from "./labels.js";

/** @import { Rows } from "../server.js" */
/** @typedef {{name: string, column: number, points: [number, number | null][]}} Series */

const PRICES = ["open", "high", "low", "close"];
export const SERIES_MAX = 24;
/** Columns get separate axes when their values differ by more than this factor. */
const AXIS_FACTOR = 10;

/**
 * Ids are not drawn, unless there is no other number.
 * @param {Rows} result
 * @param {number[]} labelColumns
 */
export function seriesOf({ columns, rows }, labelColumns) {
  const time = columns.findIndex(isTime);
  const numbers = [...columns.keys()].filter((at) => time >= 0 && isNumber(columns[at]) && !labelColumns.includes(at));
  const measured = numbers.filter((at) => !isId(columns[at]));
  const drawn = measured.length ? measured : numbers;
  /** @type {Map<string, Series[]>} */
  const groups = new Map();
  let isPartial = drawn.length > SERIES_MAX;
  for (const row of drawn.length ? rows : []) {
    const moment = seconds(row[time]);
    if (Number.isNaN(moment)) continue;
    const labels = labelColumns.map((at) => row[at]);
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
