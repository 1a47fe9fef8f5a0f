// The gaps of lines, and the columns that name series.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { withGaps } from "../charts/gaps.js";
import { layerLabels, lineLabels } from "../charts/labels.js";
import { seriesOf } from "../charts/series.js";

/** @param {number} length */
const upTo = (length) => [...Array(length).keys()];

/** @param {number} hours */
const timeAt = (hours) => new Date(hours * 3_600_000).toISOString().slice(0, 19).replace("T", " ");

/** @type {(types: Record<string, string>, rows: (string | number)[][]) => import("../server.js").Rows} */
const resultOf = (types, rows) => ({ columns: Object.entries(types).map(([name, type]) => ({ name, type })), rows: rows.map((row) => row.map(String)) });

/** @param {...number[]} times Returns the times of the first series after which its line is interrupted. */
function breaks(...times) {
  const [points] = withGaps(times.map((own) => ({ name: "", column: 0, points: own.map((time) => [time, 1]) })));
  return points.filter((_, at) => points[at + 1]?.[1] === null).map(([time]) => time);
}

/** @type {(x: number, y: number) => string} */
function point(x, y) {
  const bytes = Buffer.alloc(16);
  bytes.writeDoubleLE(x, 0);
  bytes.writeDoubleLE(y, 8);
  return `0101000000${bytes.toString("hex").toUpperCase()}`;
}

test("each missing bucket is a gap, however many are missing", () => {
  /** @type {((hour: number) => boolean)[]} */
  const outages = [(hour) => hour % 3 === 2, (hour) => hour % 3 === 2 || (hour > 19 && hour < 29), (hour) => hour % 5 > 1, (hour) => hour % 7 > 3];
  for (const isMissing of outages) {
    const hours = upTo(100).filter((hour) => !isMissing(hour));
    const expected = hours.slice(0, -1).filter((hour) => isMissing(hour + 1));
    assert.deepEqual(breaks(hours, upTo(100)), expected);
    assert.deepEqual(breaks(hours), expected);
  }
});

test("a slower pace, uneven months and irregular events have no gaps", () => {
  assert.deepEqual(breaks(upTo(10).map((n) => 10 * n), upTo(100)), []);
  assert.deepEqual(breaks([...upTo(30), ...upTo(15).map((n) => 30 + 20 * n), ...upTo(30).map((n) => 330 + n)]), []);
  assert.deepEqual(breaks(upTo(30).map((month) => Date.UTC(2023, month) / 1000)), []);
  assert.deepEqual(breaks([0, 1, 5, 7, 16, 17, 20, 26, 28, 40]), []);
});

test("an id names lines or is left out, and is never drawn beside a measurement", () => {
  /** @type {(types: Record<string, string>, row: (n: number) => (string | number)[]) => string[]} */
  const names = (types, row) => {
    const result = resultOf({ time: "timestamp", ...types }, upTo(40).map((n) => [timeAt(Math.floor(n / 2)), ...row(n)]));
    return seriesOf(result, lineLabels(result)).series.map(({ name }) => name);
  };
  assert.deepEqual(names({ id: "bigint", pump: "text", flow: "real" }, (n) => [n, `p${n % 2}`, n]), ["p0", "p1"]);
  assert.deepEqual(names({ speed: "integer", pump: "integer" }, (n) => [Math.floor(n / 3), n % 2]), ["0", "1"]);
  assert.deepEqual(names({ site: "text", pump: "integer", flow: "real" }, (n) => ["a", n % 2, n]), ["a · 0", "a · 1"]);
  assert.deepEqual(names({ id: "integer" }, (n) => [n % 2]), ["id"]);
});

test("a speed, a status or the id of a row names no track", () => {
  const types = { id: "bigint", time: "timestamp", speed: "integer", status: "text", vehicle: "integer", place: "geometry" };
  for (const count of [2, 3, 10]) {
    const rows = upTo(200).map((n) => [n, timeAt(n), 40 + (n % 7), n % 11 < 5 ? "idle" : "busy", n % count, point(n / 10, 5 * (n % count))]);
    assert.deepEqual(layerLabels(resultOf(types, rows)), [4]);
  }
  const alone = upTo(200).map((n) => [n, timeAt(n), 40 + (n % 7), n % 11 < 5 ? "idle" : "busy", point(n, Math.sin(n / 9))]);
  assert.deepEqual(layerLabels(resultOf({ id: "bigint", time: "timestamp", speed: "integer", status: "text", place: "geometry" }, alone)), []);
});

test("the last positions of several ships are not joined", () => {
  const rows = upTo(50).map((n) => [`ship ${n}`, timeAt(n), point(n % 7, n % 5)]);
  assert.deepEqual(layerLabels(resultOf({ ship: "text", time: "timestamp", place: "geometry" }, rows)), [0]);
});
