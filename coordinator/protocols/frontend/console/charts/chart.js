// The chart of a result, with its controls.

import { button, element, quiet } from "../elements.js";
import { zoomTo } from "../range.js";
import { isShape } from "../shapes.js";
import { isTime } from "../values.js";
import { layersOf } from "./layers.js";
import { ShapeMap } from "./map.js";
import { aligned, plot } from "./plot.js";
import { candleOrder, namesCandles, rightColumns, seriesOf, withGaps } from "./series.js";

/** @import { Span } from "../range.js" */
/** @import { Answer } from "../server.js" */

const PLOTS = { lines: "Lines", bars: "Bars", points: "Points", candles: "Candles" };
/** A map is so many times higher than a plot, because it cannot be stretched to the width. */
const MAP_HEIGHT_FACTOR = 1.4;

/** @type {(result: Answer, hasSeries: boolean) => Record<string, string>} The kinds of chart that suit a result, with their names. */
function kindsFor({ columns, rows }, hasSeries) {
  const hasShapes = columns.some((column, at) => isShape(column) && rows.some((row) => row[at] !== null));
  return { ...(hasShapes && columns.some(isTime) && { tracks: "Tracks" }), ...(hasShapes && { map: "Map" }), ...(hasSeries && PLOTS), table: "Table only" };
}

export class Chart {
  /** A key of `kindsFor`. With any other text, the result's columns decide. */
  #kind = "";
  /** @type {{text: string, columns?: string, names?: string[]}} The query that the kind and the axes were chosen for. */
  #query = { text: "" };
  #figure;
  #options;
  /** @type {Map<string, boolean>} The columns that the viewer has put on an axis, and whether that is the right one. */
  #sides = new Map();
  /** @type {{layout: string, drawn: ReturnType<typeof plot>} | null} */
  #shown = null;
  /** @type {ShapeMap | null} */
  #map = null;

  /**
   * @param {HTMLElement} figure
   * @param {{height: number, kindChanged?: () => void}} options A chart without the listener has no controls.
   */
  constructor(figure, options) {
    this.#figure = figure;
    this.#options = options;
  }

  /** @type {(text: string, kind?: string) => void} Begins anew with a query and its kind of chart. */
  choose(text, kind = "") {
    [this.#query, this.#kind] = [{ text }, kind];
    this.#sides.clear();
  }

  /** @param {string} text */
  kindOf(text) {
    return text.trim() === this.#query.text.trim() ? this.#kind : "";
  }

  /** @type {(text: string, columns: string, names: string[]) => void} An edited query keeps the choices if it has the same columns, and one of the same series. */
  #follow(text, columns, names) {
    const former = this.#query;
    const isAlike = columns === former.columns && names.some((name) => former.names?.includes(name));
    if (text !== former.text && !isAlike) this.choose(text);
    this.#query = { text, columns, names };
  }

  clear() {
    this.#shown = this.#map = null;
    this.#figure.replaceChildren();
  }

  /**
   * Returns whether anything is drawn. New values of the same series leave the legend and the pointer as they are.
   * @param {string} text The query.
   * @param {Answer} result
   * @param {Span} [span] The page's time range, which zooming then changes.
   */
  show(text, result, span) {
    const { series: all, isPartial, hasZone } = seriesOf(result);
    this.#follow(text, JSON.stringify(result.columns), all.map(({ name }) => name));
    const kinds = kindsFor(result, all.some(({ points }) => points.filter(([, value]) => value !== null).length > (this.#kind ? 0 : 1)));
    const [first] = Object.keys(kinds);
    if (first === "table") {
      this.clear();
      return false;
    }
    const wanted = Object.hasOwn(kinds, this.#kind) ? this.#kind : first === "lines" && namesCandles(result) ? "candles" : first;
    const redraw = () => this.show(text, result, span);
    if (wanted === "tracks" || wanted === "map") return this.#showMap(result, wanted === "tracks", this.#controls(kinds, wanted, [], true, redraw));
    this.#map = null;
    const candles = candleOrder(all, result);
    const kind = wanted === "candles" && !candles ? "lines" : wanted;
    const series = kind === "table" ? [] : (kind === "candles" && candles) || all;
    const [right, fixed] = [rightColumns(series), kind === "candles" ? 4 : 0];
    const lines = series.map(({ name, column }, at) => {
      const title = result.columns[column].name;
      return { name, title, isRight: at >= fixed && (this.#sides.get(title) ?? right.has(column)) };
    });
    const isInSpan = !span || !all.length || all.some(({ points }) => points.some(([time]) => time >= span.from && time <= span.to));
    const hasRepeats = series.some(({ points }) => points.some(([time], at) => time === points[at - 1]?.[0]));
    const notes = [
      kind !== wanted && "Candles need four columns of numbers: open, high, low and close.",
      series.length > 0 && (isPartial || series.length < all.length) && `Only the first ${series.length} series are drawn.`,
      hasRepeats && "Some rows share a time, and not all of their values may be drawn.",
      !isInSpan && !result.uses_range && "No row is in the time range, so all rows are drawn.",
    ].filter(Boolean);
    const layout = JSON.stringify([kind, lines, hasZone, notes]);
    if (this.#shown?.layout !== layout) {
      const place = element("div", {});
      const controls = this.#controls(kinds, wanted, lines.slice(fixed), !span && kind !== "table", redraw);
      this.#figure.replaceChildren(place, element("figcaption", {}, ...controls, quiet(notes.join(" "))));
      this.#shown = kind === "table" ? null : { layout, drawn: plot(place, lines, { height: this.#options.height, kind, hasZone, zoom: span && zoomTo }) };
    }
    // The server has compared times without a zone in the zone of its session, which may not be UTC.
    const clips = hasZone || !result.uses_range;
    const findsGaps = kind === "lines" && !result.step;
    this.#shown?.drawn.update(aligned(series.map(({ points }) => (findsGaps ? withGaps(points) : points)), result.step), isInSpan ? span : undefined, clips);
    return this.#shown !== null;
  }

  /** @type {(result: Answer, hasTracks: boolean, controls: (Node | string)[]) => boolean} */
  #showMap(result, hasTracks, controls) {
    const shapes = layersOf(result, hasTracks);
    this.#shown = null;
    const map = (this.#map = shapes.layers.length ? (this.#map ?? new ShapeMap(MAP_HEIGHT_FACTOR * this.#options.height)) : null);
    const note = shapes.notes.join(" ") || (map ? "" : "All shapes are empty.");
    this.#figure.replaceChildren(map?.element ?? "", element("figcaption", {}, ...controls, quiet(note)));
    map?.update(shapes, result.columns);
    return map !== null;
  }

  /** @type {(offered: Record<string, string>, kind: string, lines: {title: string, isRight: boolean}[], hasOwnZoom: boolean, redraw: () => void) => (Node | string)[]} */
  #controls(offered, kind, lines, hasOwnZoom, redraw) {
    if (!this.#options.kindChanged) return [];
    const kinds = element("select", { "aria-label": "Kind of chart" }, ...Object.entries(offered).map(([key, name]) => new Option(name, key, false, key === kind)));
    kinds.onchange = () => {
      this.#kind = kinds.value;
      redraw();
      this.#figure.querySelector("select")?.focus();
      this.#options.kindChanged?.();
    };
    const sides = [...new Map(lines.map(({ title, isRight }) => [title, isRight]))].map(([title, isRight]) => {
      const box = element("input", { type: "checkbox" });
      box.checked = isRight;
      box.onchange = () => {
        this.#sides.set(title, box.checked);
        redraw();
      };
      return element("label", {}, box, ` ${title}`);
    });
    const drawn = () => this.#map ?? this.#shown?.drawn;
    const zoom = [button("Zoom in", () => drawn()?.zoomIn()), button("Reset zoom", () => drawn()?.reset())];
    return [kinds, ...(hasOwnZoom ? zoom : []), ...(sides.length > 1 || lines[0]?.isRight ? ["Right axis:", ...sides] : [])];
  }
}
