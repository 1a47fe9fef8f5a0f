// The map of a hypertable's chunks. Time runs from left to right, and each node has a row with its replicas.

import { byId, element, field, quiet, report } from "../elements.js";
import { lookUp } from "../server.js";
import { compareNames, count, inChosenZone, literal, size } from "../values.js";

/** @import { Row } from "../server.js" */

const NAME = "pg_catalog.quote_ident(table_schema) || '.' || pg_catalog.quote_ident(table_name)";
const HYPERTABLES = `SELECT ${NAME}, table_schema || '.' || table_name FROM seriatim_information.replicas
  WHERE chunk_name IS NOT NULL GROUP BY 1, 2 ORDER BY pg_catalog.count(*) DESC, 1`;
const SLICES_MAX = 200;

/** @param {string} table */
const replicasOf = (table) => `SELECT * FROM (
  SELECT pg_catalog.dense_rank() OVER (ORDER BY c.range_start DESC, c.range_start_integer DESC) AS age, r.node_name, c.chunk_name,
    coalesce(c.range_start::text, c.range_start_integer::text) AS since, coalesce(c.range_end::text, c.range_end_integer::text) AS until,
    CASE WHEN r.node_up THEN r.state ELSE 'away' END AS state, r.num_rows, r.total_bytes
  FROM timescaledb_information.chunks c JOIN seriatim_information.replicas r ON r.chunk_name = c.chunk_name WHERE ${NAME} = ${literal(table)}
) replicas WHERE age <= ${SLICES_MAX} ORDER BY age DESC, chunk_name`;

/** @param {string | null} time */
const brief = (time) => inChosenZone(String(time)).replace(" 00:00:00+00", "");

/** @param {Row} replica */
function tile([, node, , since, until, state, rows, bytes]) {
  const amount = rows === null || bytes === null ? "" : `, ${count(rows)} rows, ${size(bytes)}`;
  const text = `${brief(since)} to ${brief(until)} on ${node}: ${state}${amount}`;
  const made = element("span", { class: state === "in sync" ? "synced" : "behind", role: "img", "aria-label": text });
  made.onpointerenter = () => (byId("chunk").textContent = text);
  return made;
}

/** @param {Row[]} replicas The oldest comes first. */
function map(replicas) {
  const slices = Number(replicas[0][0]);
  const nodes = [...new Set(replicas.map(([, node]) => String(node)))].sort(compareNames);
  const lanes = nodes.flatMap((node) => {
    const cells = Array.from({ length: slices }, () => element("div", {}));
    for (const replica of replicas.filter(([, own]) => own === node)) cells[slices - Number(replica[0])].append(tile(replica));
    return [element("span", {}, node), element("div", { class: "lane" }, ...cells)];
  });
  const scale = [brief(replicas[0][3]), slices === SLICES_MAX ? `the newest ${SLICES_MAX} time slices` : "", brief(replicas[replicas.length - 1][4])];
  return [...lanes, element("div", { class: "scale" }, ...scale.map(quiet))];
}

/** @param {Set<string | null>} listed The tables that the role is shown, as `schema.name` without quotes. */
export async function showChunks(listed) {
  const tables = (await lookUp(HYPERTABLES)).rows.filter(([, name]) => listed.has(name)).map(([sql]) => String(sql));
  const choice = field("mapped");
  byId("chunks").hidden = tables.length === 0;
  // Replacing the options would close the list while somebody chooses.
  if (document.activeElement !== choice) choice.replaceChildren(...tables.map((name) => new Option(name, name, false, name === choice.value)));
  await showChosen();
}

async function showChosen() {
  const choice = field("mapped");
  const table = choice.value;
  const rows = table ? (await lookUp(replicasOf(table))).rows : [];
  if (table === choice.value) byId("map").replaceChildren(...(rows.length ? map(rows) : []));
}

byId("mapped").onchange = () => showChosen().catch(report);
