// The chart of a result, with its controls.

import { button, element, quiet } from "../elements.js";
import { zoomTo } from "../range.js";
import { isShape } from "../shapes.js";
import { isNumber, isTime } from "../values.js";
import { withGaps } from "./gaps.js";
import { candidates, layerLabels, lineLabels } from "./labels.js";
import { layersOf } from "./layers.js";
import { ShapeMap } from "./map.js";
import { aligned, plot } from "./plot.js";
import { candleOrder, namesCandles, rightColumns, seriesOf } from "./series.js";

/** @import { Fields } from "../links.js" */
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

/** @type {(columns: Answer["columns"], at: number) => string} A join can give several columns the same name, so later ones get a number. */
function uniqueName(columns, at) {
  const earlier = columns.slice(0, at).filter(({ name }) => name === columns[at].name).length;
  return earlier ? `${columns[at].name} (${earlier + 1})` : columns[at].name;
}

export class Chart {
  /** A key of `kindsFor`. With any other text, the result's columns decide. */
  #kind = "";
  /** The names of the columns that the viewer has chosen as labels, as a JSON array. With any other text, the result decides. */
  #labels = "";
  /** @type {{text: string, columns?: string, names?: string[]}} The query that the kind, the labels and the axes were chosen for. */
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
   * @param {{height: number, choiceChanged?: () => void}} options A chart without the listener has no controls.
   */
  constructor(figure, options) {
    this.#figure = figure;
    this.#options = options;
  }

  /** @type {(text: string, choices?: Fields) => void} Begins anew with a query, and with what `choicesFor` once gave for it. */
  choose(text, { chart = "", series = "" } = {}) {
    [this.#query, this.#kind, this.#labels] = [{ text }, chart, series];
    this.#sides.clear();
  }

  /** @type {(text: string) => Fields} What a link or a saved query keeps of the chart. */
  choicesFor(text) {
    return text.trim() === this.#query.text.trim() ? { chart: this.#kind, series: this.#labels } : { chart: "", series: "" };
  }

  /** @param {Answer} result Returns null unless the viewer has chosen labels, and the result has them. */
  #chosenLabels(result) {
    try {
      /** @type {string[]} */
      const names = JSON.parse(this.#labels);
      const places = names.map((name) => candidates(result).find((at) => uniqueName(result.columns, at) === name) ?? -1);
      return places.includes(-1) ? null : places;
    } catch {
      return null;
    }
  }

  /** @type {(text: string, columns: string, names: string[]) => void} An edited query with the same columns keeps its labels. It keeps the other choices if it has one of the same series. */
  #follow(text, columns, names) {
    const former = this.#query;
    if (text !== former.text && !names.some((name) => former.names?.includes(name))) this.choose(text, { series: this.#labels });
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
    const columns = JSON.stringify(result.columns);
    if (text !== this.#query.text && columns !== this.#query.columns) this.choose(text);
    const chosen = this.#chosenLabels(result);
    const labels = chosen ?? lineLabels(result);
    const { series: all, isPartial, hasZone } = seriesOf(result, labels);
    this.#follow(text, columns, all.map(({ name }) => name));
    const pointsMax = Math.max(0, ...all.map(({ points }) => points.filter(([, value]) => value !== null).length));
    const isWorthDrawing = pointsMax > (this.#kind || chosen ? 0 : 1);
    // Labels can split many rows into single points. The viewer then needs the controls to choose other labels.
    const kinds = kindsFor(result, isWorthDrawing || Boolean(pointsMax && all.length > 2 && labels.length && this.#options.choiceChanged));
    const [first] = Object.keys(kinds);
    if (first === "table") {
      this.clear();
      return false;
    }
    const suited = first !== "lines" ? first : !isWorthDrawing ? "table" : namesCandles(result) ? "candles" : first;
    const wanted = Object.hasOwn(kinds, this.#kind) ? this.#kind : suited;
    const redraw = () => this.show(text, result, span);
    if (wanted === "tracks" || wanted === "map") {
      const names = chosen ?? layerLabels(result);
      const controls = [...this.#controls(kinds, wanted, [], true, redraw), ...this.#labelControls(result, candidates(result), names, redraw)];
      return this.#showMap(layersOf(result, wanted === "tracks", names), result, controls);
    }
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
    const layout = JSON.stringify([kind, lines, labels, hasZone, notes]);
    if (this.#shown?.layout !== layout) {
      const place = element("div", {});
      const controls = this.#controls(kinds, wanted, lines.slice(fixed), !span && kind !== "table", redraw);
      // The last number must remain to be drawn.
      const numbers = [...result.columns.keys()].filter((at) => isNumber(result.columns[at]) && !labels.includes(at));
      const offered = candidates(result).filter((at) => numbers.length > 1 || at !== numbers[0]);
      if (kind !== "table") controls.push(...this.#labelControls(result, offered, labels, redraw));
      this.#figure.replaceChildren(place, element("figcaption", {}, ...controls, quiet(notes.join(" "))));
      this.#shown = kind === "table" ? null : { layout, drawn: plot(place, lines, { height: this.#options.height, kind, hasZone, zoom: span && zoomTo }) };
    }
    // The server has compared times without a zone in the zone of its session, which may not be UTC.
    const clips = hasZone || !result.uses_range;
    const points = kind === "lines" && !result.step ? withGaps(series) : series.map(({ points }) => points);
    this.#shown?.drawn.update(aligned(points, result.step), isInSpan ? span : undefined, clips);
    return this.#shown !== null;
  }

  /** @type {(shapes: ReturnType<typeof layersOf>, result: Answer, controls: (Node | string)[]) => boolean} */
  #showMap(shapes, result, controls) {
    this.#shown = null;
    const map = (this.#map = shapes.layers.length ? (this.#map ?? new ShapeMap(MAP_HEIGHT_FACTOR * this.#options.height)) : null);
    const note = shapes.notes.join(" ") || (map ? "" : "All shapes are empty.");
    this.#figure.replaceChildren(map?.element ?? "", element("figcaption", {}, ...controls, quiet(note)));
    map?.update(shapes, result.columns);
    return map !== null;
  }

  /** @type {(offered: Record<string, string>, kind: string, lines: {title: string, isRight: boolean}[], hasOwnZoom: boolean, redraw: () => void) => (Node | string)[]} */
  #controls(offered, kind, lines, hasOwnZoom, redraw) {
    if (!this.#options.choiceChanged) return [];
    const kinds = element("select", { "aria-label": "Kind of chart" }, ...Object.entries(offered).map(([key, name]) => new Option(name, key, false, key === kind)));
    kinds.onchange = () => {
      this.#kind = kinds.value;
      redraw();
      this.#figure.querySelector("select")?.focus();
      this.#options.choiceChanged?.();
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

  /** @type {(result: Answer, offered: number[], labels: number[], redraw: () => void) => HTMLElement[]} PromQL names its series itself. */
  #labelControls({ columns, step }, offered, labels, redraw) {
    if (!this.#options.choiceChanged || step || offered.length === 0) return [];
    const boxes = offered.map((at, rank) => {
      const box = element("input", { type: "checkbox" });
      box.checked = labels.includes(at);
      box.onchange = () => {
        this.#labels = JSON.stringify(offered.filter((other) => (other === at ? box.checked : labels.includes(other))).map((other) => uniqueName(columns, other)));
        redraw();
        this.#figure.querySelector("[role=group]")?.querySelectorAll("input")[rank]?.focus();
        this.#options.choiceChanged?.();
      };
      return element("label", {}, box, ` ${uniqueName(columns, at)}`);
    });
    return [element("span", { role: "group", "aria-label": "Series by" }, "Series by:", ...boxes)];
  }
}
