// Graphs of the samples that the server keeps of itself.

import { byId, element } from "./elements.js";
import { plot } from "./plot.js";
import { post } from "./server.js";

/** @type {{title: string, unit?: number, lines: Record<string, string>}[]} Each line has a name and a field of the samples. */
const GRAPHS = [
  { title: "Rows written per second", lines: { rows: "rows_written" } },
  { title: "Statements per second", lines: { succeeded: "statements", failed: "errors" } },
  { title: "Latency, ms", unit: 1000, lines: { median: "p50_us", "99th percentile": "p99_us" } },
  { title: "Memory, MiB", unit: 2 ** 20, lines: { resident: "memory_bytes" } },
  { title: "Free disk space, GiB", unit: 2 ** 30, lines: { free: "disk_free_bytes" } },
  { title: "Disk writes, KiB per second", unit: 2 ** 10, lines: { log: "log_bytes", segments: "segment_bytes" } },
];

/** @type {ReturnType<typeof plot>[]} */
const plots = [];

export async function showGraphs() {
  /** @type {Record<string, number | null>[]} */
  const samples = await (await post("metrics")).json();
  const times = samples.map(({ time }) => Number(time));
  GRAPHS.forEach(({ title, unit = 1, lines }, number) => {
    const values = Object.values(lines).map((name) => samples.map(({ [name]: value }) => value && value / unit));
    const drawn = plots[number];
    if (drawn) {
      // A graph that somebody has zoomed into stands still.
      const isZoomed = Number(drawn.scales.x.min) > drawn.data[0][0];
      if (!isZoomed) drawn.setData([times, ...values]);
      return;
    }
    const place = element("div", {});
    byId("graphs").append(element("section", { class: "card" }, element("h2", {}, title), place));
    plots.push(plot(place, Object.keys(lines).map((name) => ({ name })), [times, ...values], { height: 180, isLive: true }));
  });
}
