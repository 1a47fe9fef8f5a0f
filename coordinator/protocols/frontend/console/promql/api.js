// Prometheus' query API, under the console's login.

import { isoText } from "../range.js";
import { post } from "../server.js";
import { count } from "../values.js";

/** @typedef {[number, string]} Sample */
/** @typedef {{metric: Record<string, string>, value?: Sample, values?: Sample[], histogram?: unknown, histograms?: unknown[]}} Series */
/** @typedef {{resultType: "scalar" | "string", result: Sample} | {resultType: "vector" | "matrix", result: Series[]}} Value */

const SERIES_MAX = 1000;
const HISTOGRAMS = "Native histograms are not shown. Apply histogram_quantile, histogram_avg or histogram_count to them.";

/** @type {(path: string, parameters: Record<string, string | number>, signal?: AbortSignal) => Promise<any>} */
export async function call(path, parameters, signal) {
  const body = new URLSearchParams(Object.entries(parameters).map(([name, value]) => [name, String(value)]));
  return (await post(path, {}, { body, signal })).json();
}

/** @param {string} metric */
export const selectorOf = (metric) => (/^[a-z_:][\w:]*$/i.test(metric) ? metric : `{${JSON.stringify(metric)}}`);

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
      return [{ name: value.resultType, samples: [value.result], hasHistograms: false }];
    default:
      return value.result.map((series) => ({
        name: nameOf(series.metric),
        samples: series.values ?? (series.value ? [series.value] : []),
        hasHistograms: Boolean(series.histogram ?? series.histograms),
      }));
  }
}

/**
 * The samples of an expression as rows. The last step is the end of the span.
 * @param {import("../links.js").Fields} query
 * @param {import("../range.js").Span} span
 * @param {AbortSignal} signal
 * @returns {Promise<import("../server.js").Answer>}
 */
export async function evaluate({ text, instant }, { from, to, step }, signal) {
  const parameters = { query: text, limit: SERIES_MAX, time: to, start: from + ((to - from) % step), end: to, step };
  const { data, warnings = [], infos = [] } = await call(instant ? "query" : "query_range", parameters, signal);
  const series = seriesIn(data);
  return {
    columns: [
      { name: "series", type: "text" },
      { name: "time", type: "timestamp with time zone" },
      { name: "value", type: data.resultType === "string" ? "text" : "double precision" },
    ],
    rows: series.flatMap(({ name, samples }) => samples.map(([time, value]) => [name, isoText(time).replace("T", " ").replace("Z", "+00"), value])),
    tag: `${count(series.length)} series`,
    notices: [...warnings, ...infos, ...(series.some(({ hasHistograms }) => hasHistograms) ? [HISTOGRAMS] : [])],
    uses_range: true,
    step: instant ? undefined : step,
  };
}
