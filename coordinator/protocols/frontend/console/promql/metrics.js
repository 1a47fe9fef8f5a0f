// What there is to query in the time range: the list of metrics, completion, and the metrics and labels with the most series.

import { button, byId, element, field, quiet, report } from "../elements.js";
import { linkTo } from "../links.js";
import { currentSpan } from "../range.js";
import { showTable } from "../table.js";
import { count } from "../values.js";
import { PromQLExtension } from "../vendor/libraries.min.js";
import { call, selectorOf } from "./api.js";

const NAMES_MAX = 50_000;
const SHOWN_MAX = 200;
const COUNTS_MAX = 15;
const CACHE_MS = 60_000;

const counts = /** @type {HTMLDetailsElement} */ (byId("cardinality"));
let [listing, counting] = [new AbortController(), new AbortController()];

/** @type {typeof call} */
function callInRange(path, parameters, signal) {
  const { from, to } = currentSpan();
  return call(path, { start: from, end: to, limit: NAMES_MAX, ...parameters }, signal);
}

/** Highlighting, checks and completion for the editor. Each call begins with an empty cache of names. */
export function language() {
  /** @type {(resource: RequestInfo, init?: RequestInit) => Promise<Response>} */
  const fetchFn = async (resource, init) => {
    const [path, query] = String(resource).replace("/api/v1/", "").split("?");
    // The name of a label comes from the editor's text, and must not lead to another path.
    const escaped = path.replace(/(?<=^label\/).*?(?=(\/values)?$)/s, encodeURIComponent);
    const answer = await callInRange(escaped, Object.fromEntries(new URLSearchParams(query)), init?.signal ?? undefined);
    // The library looks up the names of metrics in this object, and one of them may be "constructor".
    if (path === "metadata") Object.setPrototypeOf(answer.data, null);
    return Object.assign(new Response(), { json: async () => answer });
  };
  return new PromQLExtension().setComplete({ remote: { url: "", httpMethod: "GET", fetchFn, cache: { maxAge: CACHE_MS } } }).asExtension();
}

export async function showMetrics() {
  listing.abort();
  const { signal } = (listing = new AbortController());
  showCounts().catch(report);
  /** @type {[{data: string[]}, {data: Record<string, {type: string, help: string}[]>}]} */
  const [{ data: names }, { data: described }] = await Promise.all([callInRange("label/__name__/values", {}, signal), callInRange("metadata", {}, signal)]);
  /** @param {string} name */
  const entry = (name) => {
    const { type = "", help = "" } = described[name]?.[0] ?? {};
    return element("div", { class: "entry" }, element("a", { href: linkTo("promql", { text: selectorOf(name) }), title: help }, name), quiet(type));
  };
  const show = () => {
    const wanted = field("search").value.toLowerCase();
    const found = names.filter((name) => name.toLowerCase().includes(wanted));
    const more = found.length - SHOWN_MAX;
    const note = found.length === 0 ? "There are none in this time range." : more > 0 ? `Filter to see ${count(more)} more.` : "";
    byId("metrics").replaceChildren(...found.slice(0, SHOWN_MAX).map(entry), quiet(note));
  };
  field("search").oninput = show;
  show();
}

/** Counting lists every series, so it waits until its section is unfolded. With a metric, only that one's series count. */
async function showCounts(metric = "") {
  counting.abort();
  if (!counts.open) return;
  const { signal } = (counting = new AbortController());
  const { data } = await callInRange("status/tsdb", { limit: COUNTS_MAX, "match[]": metric && selectorOf(metric) }, signal);
  /** @type {(text: string, metric: string) => HTMLElement} */
  const narrow = (text, metric) => button(text, () => showCounts(metric).catch(report), { class: "link" });
  /** @type {(entries: {name: string, value: number}[], what: string, counted: string) => HTMLElement} */
  const table = (entries, what, counted) => {
    const place = element("div", {});
    const columns = [{ name: what, type: "text" }, { name: counted, type: "bigint" }];
    const rows = entries.filter(({ name }) => !/^__name__(=|$)/.test(name)).map(({ name, value }) => [name, count(value)]);
    showTable(place, { columns, rows }, "", { Metric: (name) => narrow(name, name) });
    return place;
  };
  byId("counts").replaceChildren(
    element("p", {}, `${count(data.headStats.numSeries)} series ${metric && `of ${metric} `}in this time range. `, metric && narrow("Show all metrics", "")),
    table(data.seriesCountByMetricName, "Metric", "Series"),
    table(data.seriesCountByLabelName, "Label", "Series"),
    table(data.labelValueCountByLabelName, "Label", "Distinct values"),
    table(data.seriesCountByLabelValuePair, "Label and value", "Series"),
  );
}

counts.ontoggle = () => showCounts().catch(report);
