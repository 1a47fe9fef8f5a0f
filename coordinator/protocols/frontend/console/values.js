// Values as the server sends them, as people read them, and as SQL and CSV spell them.

import { field } from "./elements.js";

/** @import { Column, Rows } from "./server.js" */

/** A fraction with more digits than this was computed, not measured. */
const DIGITS_MAX = 12;
/** @type {Intl.NumberFormatOptions} */
const ROUNDING = { maximumSignificantDigits: 6, maximumFractionDigits: 3, roundingPriority: "morePrecision" };
const ROUNDED = new Intl.NumberFormat("en", { ...ROUNDING, useGrouping: false });

export const compareNames = new Intl.Collator("en", { numeric: true }).compare;

export const isLocalTime = () => field("clock").value === "local";

/** @param {Column} column */
export const isTime = (column) => /^(timestamp|date)/.test(column.type);

/** @param {Column} column */
export const hasZone = (column) => /^timestamp.* with time zone$/.test(column.type);

/** @param {Column} column */
export const isNumber = (column) => /^(smallint|integer|bigint|real|double precision|numeric)[^\]]*$/.test(column.type);

/**
 * Seconds since 1970, or NaN unless the text is a time in the ISO style.
 * @param {string | null} text
 */
export function seconds(text) {
  const parts = /^(\d{4}-\d\d-\d\d)(?: ([\d:]+)(\.\d+)?([+-]\d\d)?(:\d\d)?)?$/.exec(text ?? "");
  if (!parts) return NaN;
  const [, day, clock = "00:00", fraction = "0", hours = "+00", minutes = ":00"] = parts;
  return Date.parse(`${day}T${clock}${hours}${minutes}`) / 1000 + Number(fraction);
}

/** @param {number} seconds */
const localOffsetMinutes = (seconds) => Math.round(-new Date(seconds * 1000).getTimezoneOffset());

/** @param {number} seconds */
export function timeText(seconds, isLocal = isLocalTime()) {
  const shifted = seconds + (isLocal ? 60 * localOffsetMinutes(seconds) : 0);
  return new Date(Math.round(shifted * 1000)).toISOString().replace("T", " ").replace(/(\.000)?Z$/, "");
}

/** @param {string} time */
export const withoutFraction = (time) => time.replace(/\.\d+/, "");

/** @param {string} time A `timestamptz` of the server. For local time, it gets the browser's offset and keeps its microseconds. */
export function inChosenZone(time) {
  const moment = seconds(withoutFraction(time));
  if (!isLocalTime() || Number.isNaN(moment)) return time;
  const minutes = localOffsetMinutes(moment);
  const offset = timeText(60 * Math.abs(minutes), false).slice(11, minutes % 60 ? 16 : 13);
  return `${timeText(moment)}${/\.\d+/.exec(time) ?? ""}${minutes < 0 ? "-" : "+"}${offset}`;
}

/** @param {string} number A long fraction keeps six significant digits, and at least three decimal places. */
export function rounded(number) {
  const [digits, ...exponent] = number.split("e");
  if (!digits.includes(".") || digits.replace(/^[-0.]+(?=[1-9])|[-.]/g, "").length <= DIGITS_MAX) return number;
  // A text is formatted exactly, even if no float could hold it.
  return [ROUNDED.format(/** @type {`${number}`} */ (digits)), ...exponent].join("e");
}

/** @param {string | number} number */
export const numberText = (number) => rounded(String(number)).replace(/\d+/, (whole) => BigInt(whole).toLocaleString("en"));

/** @param {string | number} number */
export const count = (number) => Number(number).toLocaleString("en");

/** @param {string | number} bytes */
export function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, Number(bytes))) / 10));
  return `${(Number(bytes) / 1024 ** power).toFixed(power ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** @param {string} text */
export const literal = (text) => `E'${text.replace(/['\\]/g, "$&$&")}'`;

/** A spreadsheet would run such a text. Leading apostrophes are included, so that the importer can tell which one to remove. */
const FORMULA = /^'*(\s*[-=+@＝＋－＠]|[\t\r\n])/;
/** Values of these types are written as they are, provided that they have only the characters of numbers and times. */
const BARE_TYPES = /^(smallint|integer|bigint|real|double precision|numeric|boolean|date|time|timestamp|interval|jsonb?|geometry|geography)($|[ (])/;
const BARE_VALUE = /^[-\w][-+\w :.]*$/;

/**
 * Texts are quoted, and get an apostrophe if they look like formulas. The byte order mark tells Excel that the file is UTF-8.
 * @param {Rows} result
 */
export function csv({ columns, rows }) {
  let guardedCount = 0;
  /** @type {(value: string | null, mayBeBare: boolean) => string} */
  const written = (value, mayBeBare) => {
    if (value === null || (mayBeBare && BARE_VALUE.test(value))) return value ?? "";
    const isFormula = FORMULA.test(value);
    if (isFormula) guardedCount++;
    return `"${isFormula ? "'" : ""}${value.replaceAll('"', '""')}"`;
  };
  const bare = columns.map(({ type }) => BARE_TYPES.test(type));
  const header = columns.map(({ name }) => written(name, /^[a-z_]\w*$/i.test(name))).join(",");
  const lines = rows.map((row) => `${row.map((value, at) => written(value, bare[at])).join(",")}\r\n`);
  return { file: new Blob([`\ufeff${header}\r\n`, lines.join("")], { type: "text/csv" }), guardedCount };
}
