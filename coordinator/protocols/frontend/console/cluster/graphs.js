// Graphs of the samples that the servers keep of themselves, with one line for each server.

import { aligned, plot } from "../charts/plot.js";
import { byId, element } from "../elements.js";
import { post } from "../server.js";

/** @typedef {{server: number, time: number} & Record<string, number | null>} Sample */

const INTERVAL_SECONDS = 5;
const KEPT_SECONDS = 3600;
/** The fields of a graph are added up. */
const GRAPHS = [
  { title: "Rows written per second", fields: ["rows_written"] },
  { title: "Statements per second", fields: ["statements"] },
  { title: "Errors per second", fields: ["errors"] },
  { title: "Latency, median, ms", unit: 1000, fields: ["p50_us"] },
  { title: "Latency, 99th percentile, ms", unit: 1000, fields: ["p99_us"] },
  { title: "Memory, MiB", unit: 2 ** 20, fields: ["memory_bytes"] },
  { title: "Free disk space, GiB", unit: 2 ** 30, fields: ["disk_free_bytes"] },
  { title: "Disk writes, KiB per second", unit: 2 ** 10, fields: ["log_bytes", "segment_bytes"] },
];

/** @type {Map<number, Sample[]>} The samples of a server that has stopped stay until they are too old. */
const byServer = new Map();
let fetchedMs = 0;
/** @type {ReturnType<typeof plot>[]} */
let plots = [];
let plotted = "";

/** @type {(latest: number) => Promise<Sample[]>} So many of each server that answers. */
export const fetchSamples = async (latest) => (await post("metrics", { latest: String(latest) })).json();

async function catchUp() {
  const askedMs = Date.now();
  const news = await fetchSamples(Math.ceil((askedMs - fetchedMs) / 1000 / INTERVAL_SECONDS) + 3);
  fetchedMs = askedMs;
  const newest = news.reduce((time, sample) => Math.max(time, sample.time), 0);
  for (const server of new Set([...byServer.keys(), ...news.map((sample) => sample.server)])) {
    const added = news.filter((sample) => sample.server === server);
    const byTime = new Map([...(byServer.get(server) ?? []), ...added].map((sample) => [sample.time, sample]));
    const kept = [...byTime.values()].filter(({ time }) => time > (added.at(-1)?.time ?? newest) - KEPT_SECONDS);
    byServer.set(server, kept.sort((a, b) => a.time - b.time));
    if (kept.length === 0) byServer.delete(server);
  }
}

export async function showGraphs() {
  await catchUp();
  const servers = [...byServer].sort(([a], [b]) => a - b);
  if (servers.length === 0) return;
  const lines = servers.map(([server]) => ({ name: `member ${server}` }));
  if (plotted !== JSON.stringify(lines)) {
    plotted = JSON.stringify(lines);
    const places = GRAPHS.map(() => element("div", {}));
    byId("graphs").replaceChildren(...GRAPHS.map(({ title }, at) => element("section", { class: "card" }, element("h2", {}, title), places[at])));
    plots = places.map((place) => plot(place, lines, { height: 180, fromZero: true }));
  }
  GRAPHS.forEach(({ unit = 1, fields }, at) => {
    /** @type {(sample: Sample) => import("../charts/plot.js").Point} */
    const point = (sample) => {
      const value = fields.reduce((sum, name) => sum + (sample[name] ?? NaN), 0) / unit;
      return [sample.time, Number.isNaN(value) ? null : Number(value.toPrecision(4))];
    };
    // A graph that somebody has zoomed into stands still.
    if (!plots[at].isZoomed()) plots[at].update(aligned(servers.map(([, samples]) => samples.map(point)), 3 * INTERVAL_SECONDS));
  });
}
