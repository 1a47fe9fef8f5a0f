// Where the coordinates of a map lie on the screen, and the ticks of its axes.

import { near } from "./layers.js";

/** The share of the width or height that the shapes fill. */
const FILLED = 0.9;
/** Nearer to a pole, a degree of longitude would have almost no width. */
const LATITUDE_MAX = 89;
const TICK_DISTANCES_PX = { x: 90, y: 45 };
const LARGE_STEPS_DEGREES = [10, 15, 30, 45, 90, 180];

/** @type {(middle: number, extent: number, count: number, isInDegrees: boolean) => number[]} About `count` round numbers. */
function ticks(middle, extent, count, isInDegrees) {
  const least = extent / Math.max(2, count);
  const steps = isInDegrees && least > 5 ? LARGE_STEPS_DEGREES : [1, 2, 5, 10].map((digit) => digit * 10 ** Math.floor(Math.log10(least)));
  const step = steps.find((step) => step >= least) ?? least;
  const [first, last] = [Math.ceil((middle - extent / 2) / step), Math.floor((middle + extent / 2) / step)];
  return Array.from({ length: last - first + 1 }, (_, at) => (first + at) * step);
}

/** @param {number} value */
const digits = (value) => String(Number(value.toPrecision(12)));

/** @type {(value: number, sides: string) => string} */
const degrees = (value, sides) => `${digits(Math.abs(value))}°${Number(digits(value)) % 180 ? sides[Number(value > 0)] : ""}`;

/**
 * Equal distances to the east and to the north have the same length in the middle of the map.
 * @param {import("./layers.js").Bounds} bounds
 * @param {boolean} isInDegrees
 * @param {number} width
 * @param {number} height
 */
export function projection({ west, east, south, north }, isInDegrees, width, height) {
  const [middleX, middleY] = [(west + east) / 2, (south + north) / 2];
  const narrowing = isInDegrees ? Math.cos((Math.min(LATITUDE_MAX, Math.abs(middleY)) * Math.PI) / 180) : 1;
  // A single point gets some surroundings, and neighbouring ticks must differ within their digits.
  const fitting = Math.max(((east - west) * narrowing) / width, (north - south) / height) / FILLED || 1e-4;
  const pixelY = Math.max(fitting, 1e-10 * Math.max(1, Math.abs(middleX), Math.abs(middleY)));
  const pixelX = pixelY / narrowing;
  /** @type {(vertex: number[]) => [number, number]} */
  const toScreen = ([x, y]) => [width / 2 + (x - middleX) / pixelX, height / 2 - (y - middleY) / pixelY];
  const xs = ticks(middleX, width * pixelX, width / TICK_DISTANCES_PX.x, isInDegrees).filter((x) => !isInDegrees || Math.abs(x - middleX) <= Math.max(180, east - middleX));
  const ys = ticks(middleY, height * pixelY, height / TICK_DISTANCES_PX.y, isInDegrees).filter((y) => !isInDegrees || Math.abs(y) <= Math.max(90, north, -south));
  return {
    toScreen,
    /** @type {(left: number, top: number) => number[]} */
    fromScreen: (left, top) => [middleX + (left - width / 2) * pixelX, middleY - (top - height / 2) * pixelY],
    xTicks: xs.map((x) => ({ at: toScreen([x, 0])[0], text: isInDegrees ? degrees(near(x, 0), "WE") : digits(x) })),
    yTicks: ys.map((y) => ({ at: toScreen([0, y])[1], text: isInDegrees ? degrees(y, "SN") : digits(y) })),
  };
}
