// Rows as a table, one page at a time.

import { button, element, quiet } from "./elements.js";
import { isShape, shapeText } from "./shapes.js";
import { count, hasZone, inChosenZone, isNumber, rounded } from "./values.js";

/** @import { Row, Rows } from "./server.js" */
/** @typedef {Record<string, (value: string, row: Row) => Node | string>} Formats By the name of the column. */

const PAGE_ROWS = 200;
/** A longer value is shown in full when its reader asks. */
const VALUE_LENGTH_MAX = 500;
const SHAPE_LENGTH_MAX = 80;

let showsAllDigits = false;

/** Each table fills its cells again. */
const reformat = () => document.querySelectorAll("tbody").forEach((body) => body.dispatchEvent(new Event("reformat")));
addEventListener("zonechange", reformat);

/** @type {(start: string, whole: () => string) => HTMLElement} */
function expandable(start, whole) {
  const shown = element("span", {}, `${start} `);
  shown.append(button("Show all", () => shown.replaceWith(whole()), { class: "link" }));
  return shown;
}

/** @param {string} value */
const shortened = (value) => (value.length <= VALUE_LENGTH_MAX ? value : expandable(`${value.slice(0, VALUE_LENGTH_MAX)}…`, () => value));

/** @param {string} hex */
function shortenedShape(hex) {
  const start = shapeText(hex, SHAPE_LENGTH_MAX);
  return start.length <= SHAPE_LENGTH_MAX ? start : expandable(start, () => shapeText(hex));
}

/** @type {(page: number, rowsCount: number, turn: (page: number) => void) => HTMLElement} */
function pager(page, rowsCount, turn) {
  const pages = Math.ceil(rowsCount / PAGE_ROWS);
  const number = element("input", { type: "number", min: 1, max: pages, value: page, "aria-label": "Page" });
  /** @param {number} wanted */
  const go = (wanted) => turn((number.valueAsNumber = Math.max(1, Math.min(pages, Math.round(wanted) || 1))));
  number.onchange = () => go(number.valueAsNumber);
  const [previous, next] = [button("Previous", () => go(number.valueAsNumber - 1)), button("Next", () => go(number.valueAsNumber + 1))];
  return element("p", { class: "actions pager" }, previous, number, next, button("Last", () => go(pages)), quiet(`${count(pages)} pages, ${count(rowsCount)} rows`));
}

/**
 * If `place` has a table already, the new one keeps its page and its scroll position.
 * @param {HTMLElement} place
 * @param {Rows} result
 * @param {string} whenEmpty
 * @param {Formats} [formats] For the console's own tables, which also show NULL as a dash.
 */
export function showTable(place, { columns, rows }, whenEmpty, formats) {
  if (rows.length === 0) return place.replaceChildren(quiet(whenEmpty));
  const alignments = columns.map((column) => ({ class: isNumber(column) ? "number" : "" }));
  const allDigits = element("input", { type: "checkbox" });
  const rounding = element("label", { class: "quiet digits", hidden: "" }, allDigits, " Show all digits");
  allDigits.onchange = () => {
    showsAllDigits = allDigits.checked;
    reformat();
  };
  /** @type {(value: string | null, at: number, row: Row) => HTMLElement} */
  const cell = (value, at, row) => {
    if (value === null) return element("td", alignments[at], quiet(formats ? "–" : "NULL"));
    // A type such as numeric(20,10) says how many digits matter.
    if (!formats && /^(double precision|numeric)$/.test(columns[at].type) && rounded(value) !== value) {
      rounding.hidden = false;
      if (!showsAllDigits) return element("td", { ...alignments[at], title: value }, rounded(value));
    }
    const format = formats?.[columns[at].name] ?? (isShape(columns[at]) ? shortenedShape : shortened);
    return element("td", alignments[at], format(hasZone(columns[at]) ? inChosenZone(value) : value, row));
  };
  const head = element("tr", {}, ...columns.map(({ name, type }, at) => element("th", { ...alignments[at], title: type }, name)));
  const body = element("tbody", {});
  const scroller = element("div", { class: "scroll", tabindex: 0 }, element("table", {}, element("thead", {}, head), body));
  /** @param {number} page */
  const turn = (page) => {
    body.replaceChildren(...rows.slice((page - 1) * PAGE_ROWS, page * PAGE_ROWS).map((row) => element("tr", {}, ...row.map(cell))));
    [scroller.scrollTop, allDigits.checked] = [0, showsAllDigits];
  };
  const page = () => Math.min(place.querySelector(".pager")?.querySelector("input")?.valueAsNumber || 1, Math.ceil(rows.length / PAGE_ROWS));
  const { scrollLeft = 0, scrollTop = 0 } = place.querySelector(".scroll") ?? {};
  turn(page());
  body.addEventListener("reformat", () => turn(page()));
  place.replaceChildren(scroller, rows.length > PAGE_ROWS ? pager(page(), rows.length, turn) : "", rounding);
  scroller.scrollTo(scrollLeft, scrollTop);
}
