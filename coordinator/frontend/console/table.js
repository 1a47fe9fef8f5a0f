// Rows as a table, one page at a time.

import { button, element, quiet } from "./elements.js";
import { count, isNumber } from "./values.js";

/** @import { Row, Rows } from "./server.js" */
/** @typedef {Record<string, (value: string, row: Row) => Node | string>} Formats By the name of the column. */

const PAGE_ROWS = 200;
/** A longer value is shown in full when its reader asks. */
const VALUE_LENGTH_MAX = 500;

/** @param {string} value */
function shortened(value) {
  if (value.length <= VALUE_LENGTH_MAX) return value;
  const shown = element("span", {}, `${value.slice(0, VALUE_LENGTH_MAX)}… `);
  shown.append(button("Show all", () => shown.replaceWith(value), { class: "link" }));
  return shown;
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
  /** @type {(value: string | null, at: number, row: Row) => HTMLElement} */
  const cell = (value, at, row) => {
    const format = formats?.[columns[at].name] ?? shortened;
    return element("td", alignments[at], value === null ? quiet(formats ? "–" : "NULL") : format(value, row));
  };
  const head = element("tr", {}, ...columns.map(({ name, type }, at) => element("th", { ...alignments[at], title: type }, name)));
  const body = element("tbody", {});
  const scroller = element("div", { class: "scroll", tabindex: 0 }, element("table", {}, element("thead", {}, head), body));
  /** @param {number} page */
  const turn = (page) => {
    body.replaceChildren(...rows.slice((page - 1) * PAGE_ROWS, page * PAGE_ROWS).map((row) => element("tr", {}, ...row.map(cell))));
    scroller.scrollTop = 0;
  };
  const page = Math.min(place.querySelector("input")?.valueAsNumber || 1, Math.ceil(rows.length / PAGE_ROWS));
  const { scrollLeft = 0, scrollTop = 0 } = place.querySelector(".scroll") ?? {};
  turn(page);
  place.replaceChildren(scroller, rows.length > PAGE_ROWS ? pager(page, rows.length, turn) : "");
  scroller.scrollTo(scrollLeft, scrollTop);
}
