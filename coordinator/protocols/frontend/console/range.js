// The one time range of the dashboard, the SQL tab and the PromQL tab, and its controls. A change fires "rangechange".

import { byId, field, report } from "./elements.js";
import { isLocalTime, timeText } from "./values.js";

/**
 * A choice is what a link holds: a `range` that ends now, or `from` and `to`. A span is what it means at one moment, in seconds.
 * @typedef {Record<string, string>} Choice
 * @typedef {{from: number, to: number, step: number}} Span
 */

const [MINUTE, HOUR, DAY] = [60, 3600, 86400];
/** @type {Record<string, number>} */
const UNITS = { m: MINUTE, h: HOUR, d: DAY };
const STEPS = [...[1, MINUTE].flatMap((unit) => [1, 2, 5, 10, 20, 30].map((n) => n * unit)), ...[1, 2, 3, 6, 12].map((n) => n * HOUR)];
const STEPS_MAX = 200;
const [EARLIEST, LATEST] = ["0001-01-02", "9999-12-30"].map((day) => Date.parse(day) / 1000);

/** @type {Choice} */
export let choice = JSON.parse(sessionStorage.getItem("range") ?? '{"range": "1h"}');
/** @type {Choice | null} */
let beforeZoom = null;

/** @param {number} seconds */
export const isoText = (seconds) => new Date(Math.round(seconds * 1000)).toISOString().replace(".000", "");

/** @returns {Span} */
export function currentSpan() {
  const now = Math.ceil(Date.now() / 1000);
  const [from, to] = choice.range
    ? [now - parseInt(choice.range) * UNITS[choice.range.slice(-1)], now]
    : [choice.from, choice.to].map((time) => Date.parse(time) / 1000);
  const finest = (to - from) / STEPS_MAX;
  return { from, to, step: STEPS.find((step) => step >= finest) ?? Math.ceil(finest / DAY) * DAY };
}

/** @type {(span: Span) => Record<string, string>} The values of `$from`, `$to` and `$step`. */
export const placeholders = ({ from, to, step }) => ({ from: isoText(from), to: isoText(to), step: `${step} seconds` });

/** @type {(from: number, to: number) => Choice | null} */
const between = (from, to) => (EARLIEST <= from && from < to && to <= LATEST ? { from: isoText(Math.floor(from)), to: isoText(Math.ceil(to)) } : null);

function showControls() {
  const span = currentSpan();
  field("span").value = choice.range ?? "";
  [byId("ends").hidden, byId("unzoom").hidden] = [Boolean(choice.range), !beforeZoom];
  for (const end of /** @type {const} */ (["from", "to"])) field(end).value = timeText(span[end]);
}

/** @type {(next: Choice, isZoom?: boolean) => void} */
function keep(next, isZoom = false) {
  [beforeZoom, choice] = [isZoom ? (beforeZoom ?? choice) : null, next];
  sessionStorage.setItem("range", JSON.stringify(choice));
  showControls();
}

/** @type {(next: Choice | null, isZoom?: boolean) => void} */
function change(next, isZoom) {
  report(next ? null : new Error("The time range must begin before it ends, within the years 1 to 9999."));
  if (!next) return;
  keep(next, isZoom);
  dispatchEvent(new Event("rangechange"));
}

/** @param {Choice} linked The range stays as it is if the link has none. */
export function restoreRange({ range, from, to }) {
  if (!(range || from || to)) return showControls();
  const isOffered = range && [...byId("span").querySelectorAll("option")].some(({ value }) => value === range);
  const next = isOffered ? { range } : between(Date.parse(from) / 1000, Date.parse(to) / 1000);
  if (!next) throw new Error("The time range of this link is not valid.");
  keep(next);
}

/** @type {(from: number, to: number) => void} */
export const zoomTo = (from, to) => change(between(from, to), true);

/** @param {number} factor A range in the past does not grow into the future. */
function scale(factor) {
  const { from, to } = currentSpan();
  const length = (to - from) * factor;
  const end = Math.min((from + to + length) / 2, Math.max(to, Date.now() / 1000));
  zoomTo(end - length, end);
}

/** @param {string} id */
const typed = (id) => (isLocalTime() ? Date.parse(field(id).value) : field(id).valueAsNumber) / 1000;

byId("span").onchange = () => change(field("span").value ? { range: field("span").value } : between(currentSpan().from, currentSpan().to));
byId("ends").onsubmit = (event) => {
  event.preventDefault();
  change(between(typed("from"), typed("to")));
};
byId("closer").onclick = () => scale(0.5);
byId("wider").onclick = () => scale(2);
byId("unzoom").onclick = () => change(beforeZoom);
addEventListener("zonechange", showControls);
