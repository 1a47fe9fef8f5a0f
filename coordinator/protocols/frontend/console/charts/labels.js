// Labels are the columns whose values name the series of a chart or the layers of a map. The viewer can choose them, and this guesses them.

import { isShape, readShape } from "../shapes.js";
import { isNumber, isTime, seconds } from "../values.js";

/** @import { Column, Rows } from "../server.js" */

/** Tracks are tried out on so many rows. */
const TRIED_ROWS_MAX = 2000;
/** Beginning another track costs as much as a jump across this share of the map. */
const TRACK_COST = 0.25;
/** Other labels must lower the cost to this share before they replace the texts and ids. */
const CLEARLY_LESS = 0.7;

/** @param {Column} column */
const isInteger = (column) => isNumber(column) && /int/.test(column.type);

/** @param {Column} column */
export const isId = (column) => column.type === "uuid" || (/(^|_)id$/i.test(column.name) && (isInteger(column) || !isNumber(column)));

/** @type {(result: Rows, places: number[]) => number} */
const distinctCount = ({ rows }, places) => new Set(rows.map((row) => JSON.stringify(places.map((at) => row[at])))).size;

/** @param {Rows} result The columns that can be labels. */
export function candidates({ columns }) {
  const time = columns.findIndex(isTime);
  return [...columns.keys()].filter((at) => at !== time && !isShape(columns[at]) && !/^(real|double precision)$/.test(columns[at].type));
}

/**
 * Texts and ids name lines, except for ids of single rows. If times still repeat, so does the integer that tells their rows apart best.
 * @param {Rows} result
 */
export function lineLabels(result) {
  const { columns, rows } = result;
  const numbers = [...columns.keys()].filter((at) => isNumber(columns[at]));
  const measured = numbers.filter((at) => !isId(columns[at]));
  /** @param {number} at */
  const isLabel = (at) => (isId(columns[at]) ? (measured.length > 0 || !numbers.includes(at)) && distinctCount(result, [at]) < rows.length : !numbers.includes(at));
  const labels = candidates(result).filter(isLabel);
  const [integers, key] = [measured.filter((at) => isInteger(columns[at])), [...labels, columns.findIndex(isTime)]];
  if (measured.length < 2 || integers.length === 0) return labels;
  const before = distinctCount(result, key);
  if (before > 0.75 * rows.length) return labels;
  const counts = integers.map((at) => (distinctCount(result, [at]) <= rows.length / 2 ? distinctCount(result, [...key, at]) : 0));
  return Math.max(...counts) > before ? [...labels, integers[counts.indexOf(Math.max(...counts))]].sort((a, b) => a - b) : labels;
}

/** @param {Rows} result The first points that have a time, in the order of time. */
function firstVisits({ columns, rows }) {
  const [time, tried] = [columns.findIndex(isTime), rows.slice(0, TRIED_ROWS_MAX)];
  /** @param {number} at */
  const visitsIn = (at) =>
    tried.flatMap((row) => {
      const [moment, shape] = [seconds(row[time]), readShape(row[at] ?? "")];
      return shape?.kind === "POINT" && shape.vertices.length && !Number.isNaN(moment) ? [{ row, moment, x: shape.vertices[0][0], y: shape.vertices[0][1] }] : [];
    });
  const visits = [...columns.keys()].filter((at) => time >= 0 && isShape(columns[at])).map(visitsIn).find(({ length }) => length > 1);
  return visits?.sort((a, b) => a.moment - b.moment) ?? [];
}

/**
 * Texts and ids name layers, or else a leading integer that repeats. Among positions over time, one column or none replaces them if that gives
 * clearly fewer and shorter tracks: a speed, a status or the id of a row makes tracks that jump about, or breaks them into pieces.
 * @param {Rows} result
 */
export function layerLabels(result) {
  const { columns, rows } = result;
  const others = candidates(result).filter((at) => !isTime(columns[at]));
  const named = others.filter((at) => !isNumber(columns[at]) || isId(columns[at]));
  const labels = named.length ? named : others.slice(0, 1).filter((at) => isInteger(columns[at]) && distinctCount(result, [at]) <= rows.length / 2);
  const visits = firstVisits(result);
  if (visits.length === 0) return labels;
  const width = Math.hypot(...[visits.map(({ x }) => x), visits.map(({ y }) => y)].map((values) => Math.max(...values) - Math.min(...values)));
  /** @param {number[]} tried */
  const cost = (tried) => {
    /** @type {Map<string, (typeof visits)[number]>} */
    const ends = new Map();
    let length = 0;
    for (const visit of visits) {
      const key = JSON.stringify(tried.map((at) => visit.row[at]));
      const end = ends.get(key) ?? visit;
      const hop = Math.hypot(visit.x - end.x, visit.y - end.y);
      // Nothing is in two places at once.
      length += hop > 0 && visit.moment === end.moment ? hop + width : hop;
      ends.set(key, visit);
    }
    return length + ends.size * TRACK_COST * width;
  };
  // Such a result has one position of each thing, and no tracks.
  if (named.some((at) => !isId(columns[at]) && distinctCount(result, [at]) === rows.length)) return labels;
  const tried = [[], ...[...new Set([...named, ...others])].map((at) => [at])];
  const costs = tried.map(cost);
  const least = Math.min(...costs);
  return least < CLEARLY_LESS * cost(labels) ? tried[costs.indexOf(least)] : labels;
}
