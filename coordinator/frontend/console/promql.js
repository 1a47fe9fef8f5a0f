// The PromQL tab: it evaluates an expression at one time or over a range, and shows the series as a table and a chart.

import { showChart } from "./chart.js";
import { byId, field, report } from "./elements.js";
import { post } from "./server.js";
import { showTable } from "./table.js";
import { count, timeText } from "./values.js";

/** @import { Rows } from "./server.js" */
/** @typedef {[number, string]} Sample */
/** @typedef {{metric: Record<string, string>, value: Sample, values?: Sample[]}} Series */
/** @typedef {{resultType: "scalar" | "string", result: Sample} | {resultType: "vector" | "matrix", result: Series[]}} Value */

const STEPS = 240;
const SERIES_MAX = 1000;
const COLUMNS = [
  { name: "series", type: "text" },
  { name: "time", type: "timestamp" },
  { name: "value", type: "double precision" },
];

/** @type {AbortController | null} */
let running = null;

export const showPromql = async () => byId("expression").focus();

/** @param {Record<string, string>} metric */
function nameOf({ __name__: name = "", ...labels }) {
  const pairs = Object.entries(labels).map(([label, value]) => `${label}=${JSON.stringify(value)}`);
  return name && pairs.length === 0 ? name : `${name}{${pairs.join(", ")}}`;
}

/** @param {Value} value */
function seriesIn(value) {
  switch (value.resultType) {
    case "scalar":
    case "string":
      return [{ name: value.resultType, samples: [value.result] }];
    default:
      return value.result.map((series) => ({ name: nameOf(series.metric), samples: series.values ?? [series.value] }));
  }
}

/**
 * @param {AbortSignal} signal
 * @returns {Promise<{data: Value, warnings?: string[], infos?: string[]}>}
 */
async function fetchAnswer(signal) {
  const [span, until] = [Number(field("span").value), field("until").valueAsNumber];
  const end = Math.ceil((Number.isNaN(until) ? Date.now() : until) / 1000);
  const times = span ? { start: end - span, end, step: Math.floor(span / STEPS) } : { time: end };
  const parameters = Object.entries({ query: field("expression").value, limit: SERIES_MAX, ...times });
  const body = new URLSearchParams(parameters.map(([name, value]) => [name, String(value)]));
  return (await post(span ? "query_range" : "query", {}, { body, signal })).json();
}

/** @param {...string} parts */
const say = (...parts) => (byId("outcome").textContent = parts.join(" · "));

async function evaluate() {
  if (running) return;
  const [{ signal }, started] = [(running = new AbortController()), performance.now()];
  report(null);
  for (const id of ["curves", "points"]) byId(id).replaceChildren();
  byId("abort").hidden = false;
  say("Running…");
  try {
    const { data, warnings = [], infos = [] } = await fetchAnswer(signal);
    const series = seriesIn(data);
    say(`${count(series.length)} series`, `${Math.round(performance.now() - started)} ms`, ...warnings, ...infos);
    /** @type {Rows} */
    const result = { columns: COLUMNS, rows: series.flatMap(({ name, samples }) => samples.map(([time, value]) => [name, timeText(time), value])) };
    showTable(byId("points"), result, "No series.");
    showChart(byId("curves"), result);
  } catch (error) {
    say(signal.aborted ? "Cancelled" : "Failed");
    report(signal.aborted ? null : error);
  }
  [byId("abort").hidden, running] = [true, null];
}

byId("evaluation").onsubmit = (event) => {
  event.preventDefault();
  evaluate();
};
byId("expression").onkeydown = (event) => {
  if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) byId("evaluate").click();
};
byId("abort").onclick = () => running?.abort();
