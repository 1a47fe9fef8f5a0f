// Points, tracks, lines and polygons on a grid of coordinates, with a legend and a tooltip. There is no background to fetch.

import { button, element, quiet } from "../elements.js";
import { isShape, shapeText } from "../shapes.js";
import { count, hasZone, inChosenZone } from "../values.js";
import { darkScheme, seriesColour, themed } from "./plot.js";
import { projection } from "./projection.js";
import { SERIES_MAX } from "./series.js";

/** @import { Column, Row } from "../server.js" */
/** @import { Bounds, Layer, Path, layersOf } from "./layers.js" */
/** @typedef {ReturnType<typeof projection>} View */

const MARGINS_PX = { left: 84, bottom: 42 };
/** The pointer finds points and lines within this distance. */
const REACH_PX = 10;
/** A line is drawn in pieces, because a canvas is slow with a long path that crosses itself. */
const STROKE_EDGES = 16;
const TOOLTIP_MAX = { columns: 10, length: 60 };

/** @param {number} number */
const colourOf = (number) => (number < SERIES_MAX ? seriesColour(number) : "var(--quiet)");

/** @type {(rings: Path[], view: View) => Path2D} */
function outline(rings, view) {
  const path = new Path2D();
  for (const ring of rings) ring.forEach((vertex, at) => path[at ? "lineTo" : "moveTo"](...view.toScreen(vertex)));
  return path;
}

/** @type {(context: CanvasRenderingContext2D, layer: Layer, view: View) => void} The last position of a track has a larger dot. */
function drawLayer(context, { marks, track }, view) {
  /** @type {(vertex: number[], radius: number) => void} */
  const dot = (vertex, radius) => {
    context.beginPath();
    context.arc(...view.toScreen(vertex), radius, 0, 2 * Math.PI);
    context.fill();
  };
  /** @param {Path} path */
  const line = (path) => {
    for (let at = 0; at < path.length - 1; at += STROKE_EDGES) context.stroke(outline([path.slice(at, at + STROKE_EDGES + 1)], view));
  };
  context.globalAlpha = 0.18;
  for (const { kind, paths } of marks) if (kind === "POLYGON") context.fill(outline(paths, view), "evenodd");
  context.globalAlpha = 1;
  for (const { kind, paths } of marks) {
    if (kind === "POINT") dot(paths[0][0], track.length ? 2 : 3.5);
    else for (const path of paths) line(path);
  }
  for (const path of track) line(path);
  const last = track.at(-1)?.at(-1);
  if (last) dot(last, 5);
}

/** @type {(context: CanvasRenderingContext2D, view: View, titles: string[], width: number, height: number) => void} */
function drawAxes(context, { xTicks, yTicks }, titles, width, height) {
  context.fillStyle = context.strokeStyle = themed("var(--line)");
  context.strokeRect(0.5, 0.5, width - 1, height - 1);
  for (const { at } of xTicks) context.fillRect(Math.floor(at), 0, 1, height + 5);
  for (const { at } of yTicks) context.fillRect(-5, Math.floor(at), width + 5, 1);
  Object.assign(context, { fillStyle: themed("var(--quiet)"), font: "12px system-ui, sans-serif", textBaseline: "middle", textAlign: "right" });
  for (const { at, text } of yTicks) context.fillText(text, -8, Math.max(6, at), MARGINS_PX.left - 24);
  context.textAlign = "center";
  for (const { at, text } of xTicks) context.fillText(text, Math.min(at, width - context.measureText(text).width / 2), height + 15);
  context.fillText(titles[0], width / 2, height + 33);
  context.save();
  context.rotate(-Math.PI / 2);
  context.fillText(titles[1], -height / 2, 7 - MARGINS_PX.left);
  context.restore();
}

/** @type {(layers: Layer[], view: View, x: number, y: number) => Row | undefined} The row of the nearest mark, or else of a polygon around the pointer. */
function rowAt(layers, view, x, y) {
  let [nearest, around] = /** @type {(Row | undefined)[]} */ ([]);
  let least = REACH_PX;
  for (const { kind, paths, row } of layers.flatMap(({ marks }) => marks)) {
    let isInside = false;
    for (const path of paths) {
      for (const [at, vertex] of path.entries()) {
        const [[fromX, fromY], [toX, toY]] = [view.toScreen(path.at(kind === "POLYGON" || at ? at - 1 : 0) ?? vertex), view.toScreen(vertex)];
        const [right, down] = [toX - fromX, toY - fromY];
        const share = Math.max(0, Math.min(1, ((x - fromX) * right + (y - fromY) * down) / (right ** 2 + down ** 2) || 0));
        const distance = Math.hypot(fromX + share * right - x, fromY + share * down - y);
        if (kind !== "POLYGON" && distance <= least) [nearest, least] = [row, distance];
        if (fromY > y !== toY > y && x < fromX + (right * (y - fromY)) / down) isInside = !isInside;
      }
    }
    if (kind === "POLYGON" && isInside) around = row;
  }
  return nearest ?? around;
}

/** @type {(columns: Column[], row: Row) => HTMLElement[]} */
function description(columns, row) {
  return columns.slice(0, TOOLTIP_MAX.columns).map((column, at) => {
    const value = row[at] ?? "NULL";
    const text = isShape(column) ? shapeText(value, TOOLTIP_MAX.length) : hasZone(column) ? inChosenZone(value) : value;
    return element("div", {}, quiet(`${column.name} `), text.length > TOOLTIP_MAX.length ? `${text.slice(0, TOOLTIP_MAX.length)}…` : text);
  });
}

/** The map follows the width of its element, and frees itself once that has left the page. */
export class ShapeMap {
  #canvas = element("canvas", { role: "img" });
  #tooltip = element("div", { class: "card", role: "tooltip" });
  #legend = element("div", { class: "actions key" });
  element = element("div", { class: "shapes" }, this.#canvas, this.#tooltip, this.#legend);
  /** @type {Set<string>} The names of the layers that the viewer has hidden. */
  #hidden = new Set();
  /** @type {Bounds | null} */
  #zoomed = null;
  /** @type {number[] | null} The place that was last clicked. */
  #pointed = null;
  /** @type {ReturnType<typeof layersOf> & {columns: Column[]} | null} */
  #shown = null;

  /** @param {number} height */
  constructor(height) {
    this.#canvas.style.height = `${height}px`;
    this.#canvas.onpointerleave = (event) => event.pointerType === "touch" || this.#tooltip.replaceChildren();
    this.#canvas.ondblclick = () => this.reset();
    const paint = () => this.#paint();
    const observer = new ResizeObserver(() => {
      if (this.#canvas.width !== Math.round(this.#canvas.clientWidth * devicePixelRatio)) paint();
      if (this.element.isConnected) return;
      observer.disconnect();
      darkScheme.removeEventListener("change", paint);
    });
    observer.observe(this.#canvas);
    darkScheme.addEventListener("change", paint);
  }

  /** @type {(shapes: ReturnType<typeof layersOf>, columns: Column[]) => void} The zoom and the hidden layers stay. */
  update(shapes, columns) {
    this.#shown = { ...shapes, columns };
    const keys = shapes.layers.slice(0, SERIES_MAX).map(({ name }, number) => {
      const toggle = () => {
        if (!this.#hidden.delete(name)) this.#hidden.add(name);
        key.ariaPressed = String(!this.#hidden.has(name));
        this.#paint();
      };
      const key = button(name, toggle, { class: "link", "aria-pressed": String(!this.#hidden.has(name)) });
      key.style.setProperty("--tile", colourOf(number));
      return key;
    });
    this.#legend.replaceChildren(...keys, shapes.layers.length > SERIES_MAX ? quiet(`and ${count(shapes.layers.length - SERIES_MAX)} more in grey`) : "");
    this.#paint();
  }

  /** Doubles the scale around the place that was last clicked. */
  zoomIn() {
    if (!this.#shown) return;
    const { west, east, south, north } = this.#zoomed ?? this.#shown.bounds;
    const [x, y] = this.#pointed ?? [(west + east) / 2, (south + north) / 2];
    this.#zoomed = { west: (west + x) / 2, east: (east + x) / 2, south: (south + y) / 2, north: (north + y) / 2 };
    this.#paint();
  }

  reset() {
    this.#zoomed = this.#pointed = null;
    this.#paint();
  }

  #paint() {
    const [canvas, context] = [this.#canvas, this.#canvas.getContext("2d")];
    const [width, height] = [canvas.clientWidth - MARGINS_PX.left, canvas.clientHeight - MARGINS_PX.bottom];
    [canvas.width, canvas.height] = [canvas.clientWidth, canvas.clientHeight].map((length) => Math.round(length * devicePixelRatio));
    if (!this.#shown || !context || width <= 0) return;
    const { layers, bounds, isInDegrees, columns } = this.#shown;
    const [view, titles] = [projection(this.#zoomed ?? bounds, isInDegrees, width, height), isInDegrees ? ["Longitude", "Latitude"] : ["X", "Y"]];
    canvas.ariaLabel = ["Map", ...[view.xTicks, view.yTicks].map((ticks, at) => `${titles[at]}: ${ticks.map(({ text }) => text).join(", ")}`)].join(". ");
    context.scale(devicePixelRatio, devicePixelRatio);
    context.translate(MARGINS_PX.left, 0);
    drawAxes(context, view, titles, width, height);
    context.clip(new Path2D(`M0 0h${width}v${height}H0z`));
    Object.assign(context, { lineWidth: 1.5, lineJoin: "bevel" });
    const colours = Array.from({ length: SERIES_MAX + 1 }, (_, number) => themed(colourOf(number)));
    // The layers of the legend lie above the grey ones.
    for (const [number, layer] of [...layers.entries()].reverse()) {
      context.fillStyle = context.strokeStyle = colours[Math.min(number, SERIES_MAX)];
      if (!this.#hidden.has(layer.name)) drawLayer(context, layer, view);
    }
    this.#tooltip.replaceChildren();
    canvas.onclick = ({ offsetX, offsetY }) => (this.#pointed = view.fromScreen(offsetX - MARGINS_PX.left, offsetY));
    canvas.onpointerdown = canvas.onpointermove = ({ offsetX, offsetY }) => {
      const row = rowAt(layers.filter(({ name }) => !this.#hidden.has(name)), view, offsetX - MARGINS_PX.left, offsetY);
      this.#tooltip.replaceChildren(...(row ? description(columns, row) : []));
      this.#tooltip.style.translate = `${Math.min(offsetX + REACH_PX, canvas.clientWidth - this.#tooltip.offsetWidth)}px ${offsetY + REACH_PX}px`;
    };
  }
}
