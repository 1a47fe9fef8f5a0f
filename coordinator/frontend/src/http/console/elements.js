// Elements and tables. Whatever comes from the server becomes text nodes, never markup.

const SVG = ["svg", "path", "line", "text"];
const ROWS_SHOWN_MAX = 500;

export function element(name, attributes, ...children) {
  const made = SVG.includes(name) ? document.createElementNS("http://www.w3.org/2000/svg", name) : document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value);
  made.append(...children);
  return made;
}

export const isNumber = (column) => /^(smallint|integer|bigint|real|double precision|numeric)[^\]]*$/.test(column.type);

export const quiet = (text) => element("span", { class: "quiet" }, text);

// `shown` has a function for each column whose values are not shown as they are; it gets the value and its row.
export function table({ columns, rows }, whenEmpty, shown = new Map()) {
  if (rows.length === 0) return quiet(whenEmpty);
  const cell = (name, at, content) => element(name, isNumber(columns[at]) ? { class: "number" } : {}, content);
  const content = (value, at, row) => shown.get(columns[at].name)?.(value, row) ?? value ?? quiet("NULL");
  const body = rows.slice(0, ROWS_SHOWN_MAX).map((row) => element("tr", {}, ...row.map((value, at) => cell("td", at, content(value, at, row)))));
  return element(
    "table",
    {},
    rows.length > ROWS_SHOWN_MAX ? element("caption", {}, quiet(`The first ${ROWS_SHOWN_MAX} rows`)) : "",
    element("thead", {}, element("tr", {}, ...columns.map((column, at) => cell("th", at, column.name)))),
    element("tbody", {}, ...body),
  );
}

export function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${(bytes / 1024 ** power).toFixed(power ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}
