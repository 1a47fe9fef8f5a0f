// Shapes, layers and their projection. `postgis.json` has the text form and the `ST_AsText` of each shape, from PostGIS 3.6.

import assert from "node:assert/strict";
import { test } from "node:test";
import { layersOf, near } from "../charts/layers.js";
import { projection } from "../charts/projection.js";
import { isShape, readShape, shapeText } from "../shapes.js";
import shapes from "./postgis.json" with { type: "json" };

const { point, planar, empty, infinite, line, holed, cap, collection, east, west, atlantic } = shapes;

/** @type {(types: Record<string, string>, rows: import("../server.js").Row[]) => ReturnType<typeof layersOf>} */
const mapOf = (types, rows) => layersOf({ columns: Object.entries(types).map(([name, type]) => ({ name, type })), rows }, true);

test("shapes read as in PostGIS, wherever their text is cut", () => {
  for (const { hex, text } of Object.values(shapes)) {
    assert.equal(shapeText(hex), text);
    for (let length = 1; length < text.length; length++) assert.equal(shapeText(hex, length), `${text.slice(0, length)}…`);
  }
});

test("damaged values and arrays are not taken for shapes", () => {
  for (let length = 0; length < collection.hex.length; length++) assert.equal(readShape(collection.hex.slice(0, length)), null);
  for (const hex of ["0102000000FFFFFFFF", "010700000001000000".repeat(10_000) + planar.hex, point.hex.replace(/.$/, "x")]) assert.equal(shapeText(hex), hex);
  assert.deepEqual(["geography", "geometry(Point,4326)", "geometry(Point)[]"].map((type) => isShape({ name: "", type })), [true, true, false]);
});

test("each series has a track in the order of time", () => {
  const rows = [["2024-01-02", "1", "5", point.hex], ["2024-01-01", "2", "6", point.hex], ["2024-01-01", "1", "7", atlantic.hex], [null, "1", "8", point.hex]];
  for (const vehicle of ["text", "integer"]) {
    const { layers } = mapOf({ time: "date", vehicle, speed: "real", place: "geometry" }, rows);
    assert.deepEqual(layers.map(({ name, marks, track }) => [name, marks.length, track]), [["1", 3, [[[-60, 0], [10, 60]]]], ["2", 1, []]]);
  }
});

test("a track crosses the 180th meridian, and is cut only if it goes around the world", () => {
  /** @param {{hex: string}[]} stops */
  const voyage = (...stops) => mapOf({ time: "date", place: "geometry" }, stops.map(({ hex }, at) => [`2024-01-1${at}`, hex])).layers[0].track;
  const [[[from], [to]]] = voyage(east, west);
  assert.deepEqual([near(from, 0), to - from], [179, 2]);
  assert.deepEqual(voyage(point, east, west, atlantic, point), [[[10, 60], [179, 0], [180, 1]], [[-180, 1], [-179, 2], [-60, 0], [10, 60]]]);
});

test("only the edges of a geography take the short way, or enclose a pole", () => {
  for (const { hex } of [line, holed]) {
    assert.deepEqual(["geography", "geometry"].map((area) => mapOf({ area }, [[hex]]).bounds).map(({ west, east }) => east - west), [20, hex === line.hex ? 340 : 345]);
  }
  assert.deepEqual(["geography", "geometry"].map((area) => mapOf({ area }, [[cap.hex]]).bounds.north), [90, 80]);
});

test("a map says what it leaves out, and draws a repeated shape once", () => {
  const mixed = mapOf({ place: "geometry" }, [[null], ...[empty, line, line, planar, infinite].map(({ hex }) => [hex])]);
  assert.deepEqual([mixed.layers[0].marks.length, ...mixed.notes], [1, "Only shapes with the SRID 4326 are drawn.", "Some shapes cannot be drawn."]);
  const huge = mapOf({ place: "geometry" }, Array(1_000_000).fill([point.hex]));
  assert.deepEqual([huge.layers[0].marks.length, ...huge.notes], [100_000, "Only the first 100,000 rows are drawn."]);
});

test("a degree of longitude is half as long as one of latitude at 60 degrees north", () => {
  for (const isInDegrees of [true, false]) {
    const [[left, bottom], [right, top]] = [[10, 60], [11, 61]].map(projection({ west: 9, east: 11, south: 59, north: 61 }, isInDegrees, 800, 300).toScreen);
    assert.equal(((right - left) / (bottom - top)).toFixed(6), isInDegrees ? "0.500000" : "1.000000");
  }
});

test("axes name their hemispheres, also around a single point at a pole", () => {
  assert.deepEqual(projection({ west: 179, east: 181, south: -1, north: 1 }, true, 300, 300).xTicks.map(({ text }) => text), ["179°E", "180°", "179°W"]);
  assert.equal(projection({ west: 0, east: 0, south: -90, north: -90 }, true, 300, 300).yTicks[0].text, "90°S");
});
