// A result as the layers of a map: one for each column of shapes and each combination of the labels.

import { isShape, readShape } from "../shapes.js";
import { count, isTime, seconds } from "../values.js";
import { layerLabels } from "./labels.js";

/** @import { Row, Rows } from "../server.js" */
/** @import { Shape } from "../shapes.js" */
/**
 * @typedef {number[][]} Path
 * @typedef {{kind: string, paths: Path[], row: Row}} Mark A point, a line, or a polygon with its holes.
 * @typedef {{name: string, marks: Mark[], track: Path[]}} Layer A track has several paths only if it goes around the world.
 * @typedef {{west: number, east: number, south: number, north: number}} Bounds
 */

/** This is the text of 100,000 points with an SRID. */
const DIGITS_MAX = 5_000_000;
/** Arithmetic on larger coordinates could overflow. */
const COORDINATE_MAX = 1e100;
/** WGS 84, ETRS89 and NAD83. */
const SRIDS_IN_DEGREES = [4326, 4258, 4269];

/** @type {(longitude: number, middle: number) => number} The same meridian, at most 180 degrees from the middle. */
export const near = (longitude, middle) => (Math.abs(longitude - middle) <= 180 ? longitude : longitude - 360 * Math.round((longitude - middle) / 360));

/** @type {(paths: Path[]) => Bounds} */
function boundsOf(paths) {
  let [west, east, south, north] = [Infinity, -Infinity, Infinity, -Infinity];
  for (const path of paths) {
    for (const [x, y] of path) [west, east, south, north] = [Math.min(west, x), Math.max(east, x), Math.min(south, y), Math.max(north, y)];
  }
  return { west, east, south, north };
}

/** @type {(shape: Shape, row: Row) => Mark[]} */
function marksOf({ kind, vertices, parts }, row) {
  if (kind !== "POLYGON" && parts.length) return parts.flatMap((part) => marksOf(part, row));
  const paths = [vertices, ...parts.map((ring) => ring.vertices)].filter((path) => path.length);
  return paths.length ? [{ kind, paths, row }] : [];
}

/** @param {Mark} mark */
const isDrawable = ({ paths }) => paths.every((path) => path.every(([x, y]) => Math.abs(x) + Math.abs(y) < COORDINATE_MAX));

/** @type {(paths: Path[], middle: number) => void} Moves the paths together by whole turns. */
function moveNear(paths, middle) {
  const { west, east } = boundsOf(paths);
  const centre = (west + east) / 2;
  const turns = Math.round((near(centre, middle) - centre) / 360);
  if (turns) for (const vertex of paths.flat()) vertex[0] += 360 * turns;
}

/** @param {Mark} mark The edges of a geography take the short way, unlike those of a geometry. */
function unwrap({ kind, paths }) {
  for (const path of paths) {
    for (let at = 1; at < path.length; at++) path[at][0] = near(path[at][0], path[at - 1][0]);
    const [[start], [end]] = [path[0], path[path.length - 1]];
    if (kind !== "POLYGON" || Math.abs(end - start) < 180) continue;
    // A ring that ends a whole turn from its start encloses a pole.
    const { south, north } = boundsOf([path]);
    path.push(...[end, start].map((x) => [x, south + north < 0 ? -90 : 90]));
  }
  const { west, east } = boundsOf(paths.slice(0, 1));
  for (const hole of paths.slice(1)) moveNear([hole], (west + east) / 2);
}

/** @param {Layer[]} layers The map is cut open in the widest range of longitudes with nothing in it. Returns the opposite meridian. */
function centralMeridian(layers) {
  // Two turns, so that no range has to wrap.
  const used = new Uint8Array(720);
  /** @param {Path[]} paths */
  const use = (paths) => {
    const { west, east } = boundsOf(paths);
    const start = near(Math.floor(west), 180);
    used.fill(1, start, start + Math.floor(east) - Math.floor(west) + 1);
  };
  for (const { marks, track } of layers) {
    for (const { paths } of marks) use(paths);
    for (const path of track) path.slice(1).forEach(([x, y], at) => use([[path[at], [near(x, path[at][0]), y]]]));
  }
  let [middle, widest, width] = [0, 0, 0];
  for (const degree of used.keys()) {
    width = used[degree] || used[(degree + 360) % 720] ? 0 : width + 1;
    if (width > widest) [middle, widest] = [degree + 1 - width / 2 + 180, width];
  }
  return near(middle, 0);
}

/** @type {(track: Path, middle: number) => Path[]} A track that leaves the map on one side comes back on the other. */
function cutAtEdges(track, middle) {
  const paths = [track.slice(0, 1)];
  for (const [at, [x, y]] of track.slice(1).entries()) {
    const [fromX, fromY] = track[at];
    if (Math.abs(x - fromX) > 180) {
      const side = 180 * Math.sign(fromX - x);
      const latitude = fromY + (y - fromY) * ((middle + side - fromX) / (near(x, fromX) - fromX) || 0);
      paths[paths.length - 1].push([middle + side, latitude]);
      paths.push([[middle - side, latitude]]);
    }
    paths[paths.length - 1].push([x, y]);
  }
  return paths;
}

/**
 * @param {Rows} result
 * @param {number[]} labels
 */
function readGroups({ columns, rows }, labels) {
  const drawn = [...columns.keys()].filter((at) => isShape(columns[at]));
  const time = columns.findIndex(isTime);
  /** @type {Map<string, {name: string, marks: Mark[], visits: {moment: number, point: number[]}[], seen: Set<string>}>} */
  const groups = new Map();
  /** @type {Set<string>} */
  const notes = new Set();
  let [digits, srid, isInDegrees] = [0, 0, false];
  reading: for (const [number, row] of rows.entries()) {
    for (const column of drawn) {
      const names = [...labels.map((at) => row[at]), ...(labels.length && drawn.length === 1 ? [] : [columns[column].name])];
      const [hex, key] = [row[column], JSON.stringify([column, names])];
      if (hex === null || groups.get(key)?.seen.has(hex)) continue;
      if ((digits += hex.length) > DIGITS_MAX) {
        notes.add(number ? `Only the first ${count(number)} rows are drawn.` : "The first row is too large to draw.");
        break reading;
      }
      const shape = readShape(hex);
      const marks = shape ? marksOf(shape, row) : [];
      if (!shape || !marks.every(isDrawable)) notes.add("Some shapes cannot be drawn.");
      else if (marks.length && groups.size && shape.srid !== srid) notes.add(`Only shapes with the SRID ${srid} are drawn.`);
      else if (marks.length) {
        const isGeography = columns[column].type.startsWith("geography");
        if (isGeography) marks.forEach(unwrap);
        srid = shape.srid;
        isInDegrees ||= isGeography || SRIDS_IN_DEGREES.includes(srid);
        const group = groups.get(key) ?? { name: names.map((name) => name ?? "NULL").join(" · "), marks: [], visits: [], seen: new Set() };
        groups.set(key, group);
        for (const mark of marks) group.marks.push(mark);
        if (shape.kind === "POINT") group.visits.push({ moment: seconds(row[time]), point: shape.vertices[0] });
        // A join repeats a fence in each of its rows.
        else group.seen.add(hex);
      }
    }
  }
  return { groups: [...groups.values()], isInDegrees, notes: [...notes] };
}

/**
 * Longitudes go beyond 180 degrees where that keeps neighbours together.
 * @param {Rows} result
 * @param {boolean} hasTracks Whether points that have a time are joined.
 */
export function layersOf(result, hasTracks, labels = layerLabels(result)) {
  const { groups, isInDegrees, notes } = readGroups(result, labels);
  /** @type {Layer[]} */
  const layers = groups.map(({ name, marks, visits }) => {
    const timed = visits.filter(({ moment }) => hasTracks && !Number.isNaN(moment)).sort((a, b) => a.moment - b.moment);
    return { name, marks, track: timed.length > 1 ? [timed.map(({ point }) => point)] : [] };
  });
  if (isInDegrees) {
    const middle = centralMeridian(layers);
    for (const layer of layers) {
      // The track shares its vertices with the marks, and moves with them.
      for (const { paths } of layer.marks) moveNear(paths, middle);
      layer.track = layer.track.flatMap((path) => cutAtEdges(path, middle));
    }
  }
  return { layers, isInDegrees, notes, bounds: boundsOf(layers.flatMap(({ marks, track }) => marks.flatMap(({ paths }) => paths).concat(track))) };
}
