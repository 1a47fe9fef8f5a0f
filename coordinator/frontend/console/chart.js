// The chart of a result, with its controls.

import { button, element, quiet } from "./elements.js";
import { plot } from "./plot.js";
import { rightColumns, seriesOf } from "./series.js";
import { uPlot } from "./vendor/libraries.min.js";

/**
 * Halves the range around the time that was last pointed at. It serves keyboards and touch screens, which cannot drag.
 * @param {uPlot} drawn
 * @param {number} pointed
 */
function zoomIn(drawn, pointed) {
  const { min = 0, max = 0 } = drawn.scales.x;
  const centre = pointed >= min && pointed <= max ? pointed : (min + max) / 2;
  drawn.setScale("x", { min: (min + centre) / 2, max: (max + centre) / 2 });
}

/**
 * Leaves the figure empty if there is nothing to draw.
 * @param {HTMLElement} figure
 * @param {import("./server.js").Rows} result
 */
export function showChart(figure, result) {
  const { series, isPartial } = seriesOf(result);
  if (!series.some(({ points }) => points.filter(([, value]) => value !== null).length > 1)) return;
  const tables = series.map(({ points }) => /** @type {uPlot.AlignedData} */ ([points.map(([time]) => time), points.map(([, value]) => value)]));
  const [data, right, frame] = [uPlot.join(tables), rightColumns(series), element("div", {})];
  let pointed = NaN;
  const draw = () => {
    const place = element("div", {});
    frame.replaceChildren(place);
    const made = plot(place, series.map(({ name, column }) => ({ name, isRight: right.has(column) })), data, { height: 300 });
    made.over.onpointerdown = (event) => (pointed = made.posToVal(event.offsetX, "x"));
    return made;
  };
  figure.append(frame);
  let drawn = draw();
  const choices = [...new Set(series.map(({ column }) => column))].map((column) => {
    const box = element("input", { type: "checkbox" });
    box.checked = right.has(column);
    box.onchange = () => {
      right[box.checked ? "add" : "delete"](column);
      drawn = draw();
    };
    return element("label", {}, box, ` ${result.columns[column].name}`);
  });
  const hasRepeats = series.some(({ points }) => points.some(([time], at) => time === points[at - 1]?.[0]));
  const notes = [
    "Drag to zoom, and click a name to hide its line. Times are in UTC.",
    isPartial ? `Only the first ${series.length} lines are drawn.` : "",
    hasRepeats ? "Some rows share a time, and not all of their values may be drawn." : "",
  ];
  const zoom = [button("Zoom in", () => zoomIn(drawn, pointed)), button("Reset zoom", () => drawn.setData(data))];
  figure.append(element("figcaption", {}, ...zoom, ...(choices.length > 1 ? ["Right axis:", ...choices] : []), quiet(notes.join(" "))));
}
