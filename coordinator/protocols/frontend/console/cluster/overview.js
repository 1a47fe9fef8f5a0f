// The Cluster tab: servers, nodes, tables, jobs, backups and replication slots.

import { byId, element, showFigures } from "../elements.js";
import { BOOKKEEPING, IS_USABLE } from "../schema.js";
import { lookUp } from "../server.js";
import { showTable } from "../table.js";
import { count, size, withoutFraction } from "../values.js";
import { showChunks } from "./chunks.js";
import { fetchSamples } from "./graphs.js";
import { showStatus } from "./status.js";
import { showTier } from "./tier.js";

/** A member of `pg_monitor` sees all tables and jobs. Any other role sees the tables that it may use with their jobs, and its own jobs. */
const IS_MONITOR = "pg_catalog.pg_has_role('pg_read_all_stats', 'USAGE')";
const USABLE = `SELECT n.nspname, c.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
  WHERE c.relkind IN ('r', 'p', 'v', 'm') AND ${IS_USABLE}`;
/** The problems and `seriatim status` call a server by its `--member`. */
const SERVERS = `SELECT server::text AS "Member", CASE WHEN NOT up THEN 'down' WHEN leaving THEN 'leaving' ELSE 'up' END AS "State",
    CASE role WHEN 'voter' THEN 'follower' ELSE role END AS "Role", address AS "Address", data_node AS "Data node", version AS "Version"
  FROM seriatim_information.servers ORDER BY server`;
/** The further columns of a server, and their fields in its latest sample. */
const LOAD = { "Statements/s": "statements", "Rows written/s": "rows_written", Memory: "memory_bytes", "Free disk": "disk_free_bytes" };
const NODES = `SELECT n.node_name AS "Node", CASE WHEN n.node_up THEN 'up' ELSE 'down' END AS "State", pg_catalog.count(r.state) AS "Replicas",
    pg_catalog.count(CASE WHEN r.state <> 'in sync' OR NOT r.node_up THEN 1 END) AS "Behind or away", pg_catalog.sum(r.total_bytes) AS "Disk"
  FROM timescaledb_information.data_node n LEFT JOIN seriatim_information.replicas r ON r.node_name = n.node_name GROUP BY 1, 2 ORDER BY 1`;
const TABLES = `SELECT table_schema || '.' || table_name AS "Table", pg_catalog.count(*) AS "Chunks", pg_catalog.min(copies) AS "Fewest copies",
    pg_catalog.sum(n) AS "Rows", pg_catalog.sum(bytes) AS "Disk"
  FROM (SELECT table_schema, table_name, pg_catalog.count(CASE WHEN state = 'in sync' AND node_up THEN 1 END) AS copies,
      pg_catalog.max(num_rows) AS n, pg_catalog.sum(total_bytes) AS bytes
    FROM seriatim_information.replicas LEFT JOIN (${USABLE}) u ON u.nspname = table_schema AND u.relname = table_name
    WHERE table_name !~ ${BOOKKEEPING} AND (u.relname IS NOT NULL OR ${IS_MONITOR})
    GROUP BY table_schema, table_name, chunk_name) chunks GROUP BY 1 ORDER BY 1`;
const JOBS = `SELECT j.application_name AS "Job", j.hypertable_name AS "Table", j.schedule_interval AS "Every", s.last_run_status AS "Last run",
    s.total_failures AS "Failures", s.next_start AS "Next start"
  FROM timescaledb_information.jobs j LEFT JOIN timescaledb_information.job_stats s ON s.job_id = j.job_id
    LEFT JOIN (${USABLE}) u ON u.nspname = j.hypertable_schema AND u.relname = j.hypertable_name
  WHERE u.relname IS NOT NULL OR ${IS_MONITOR} OR j.owner IN (SELECT rolname FROM pg_roles WHERE pg_catalog.pg_has_role(oid, 'USAGE'))
  ORDER BY j.job_id`;
const BACKUPS = `SELECT name AS "Policy", restorable_from AS "Restorable from", restorable_until AS "Restorable until",
    hold_given_up AS "Hold given up because", incomplete_tables AS "Tables with lost changes"
  FROM seriatim_information.backup_policies ORDER BY job_id`;
const SLOTS = `SELECT slot_name AS "Slot", database AS "Database",
    CASE WHEN lost_because IS NOT NULL THEN 'lost' WHEN incomplete_tables > 0 THEN 'incomplete'
      WHEN active THEN 'active' ELSE 'inactive' END AS "State",
    CASE WHEN lost_because IS NULL THEN lag_seconds END AS "Seconds behind", lost_because AS "Lost because"
  FROM seriatim_information.replication_slots ORDER BY 1`;

/** @type {(text: string, isBad: boolean) => HTMLElement} */
const flagged = (text, isBad) => element("span", { class: isBad ? "bad" : "" }, text);

/** @type {import("../table.js").Formats} */
const FORMATS = {
  State: (state) => flagged(state, state === "down" || state === "lost"),
  "Behind or away": (replicas) => flagged(replicas, replicas !== "0"),
  "Fewest copies": (copies) => flagged(copies, copies === "0"),
  "Last run": (status) => flagged(status, status === "Failed"),
  Rows: count,
  "Statements/s": (rate) => count(Number(rate).toFixed(1)),
  "Rows written/s": (rate) => count(Number(rate).toFixed(1)),
  "Seconds behind": (seconds) => count(Number(seconds).toFixed(1)),
  Memory: size,
  "Free disk": size,
  Disk: size,
  "Next start": withoutFraction,
  "Restorable from": withoutFraction,
  "Restorable until": withoutFraction,
  "Hold given up because": (reason) => flagged(reason, true),
};

/** @type {(result: import("../server.js").Rows, at: number) => number} */
const total = ({ rows }, at) => rows.reduce((sum, row) => sum + Number(row[at]), 0);

/** @type {(bad: number, all: number) => HTMLElement} */
const share = (bad, all) => flagged(`${all - bad} of ${all}`, bad > 0);

export async function showCluster() {
  showTier(await showStatus());
  const [nodes, tables, jobs, backups] = await Promise.all([NODES, TABLES, JOBS, BACKUPS].map(lookUp));
  const [servers, slots, samples] = await Promise.all([lookUp(SERVERS), lookUp(SLOTS), fetchSamples(1)]);
  servers.columns.push(...Object.keys(LOAD).map((name) => ({ name, type: "double precision" })));
  for (const row of servers.rows) {
    const sample = samples.find(({ server }) => String(server) === row[0]);
    row.push(...Object.values(LOAD).map((name) => sample?.[name]?.toString() ?? null));
  }
  const figures = {
    "Servers up": share(servers.rows.filter(([, state]) => state === "down").length, servers.rows.length),
    "Data nodes up": share(nodes.rows.filter(([, state]) => state !== "up").length, nodes.rows.length),
    "Replicas in sync": share(total(nodes, 3), total(nodes, 2)),
    Chunks: count(total(tables, 1)),
    "Jobs healthy": share(jobs.rows.filter((row) => row[3] === "Failed").length, jobs.rows.length),
    Disk: size(total(nodes, 4)),
  };
  showFigures(byId("figures"), figures);
  showTable(byId("servers"), servers, "", FORMATS);
  showTable(byId("nodes"), nodes, "None yet: see add_data_node.", FORMATS);
  showTable(byId("tables"), tables, "This database has no table with rows that you may use.", FORMATS);
  showTable(byId("jobs"), jobs, "There are no policies or jobs that you may see.", FORMATS);
  showTable(byId("backups"), backups, "No backup policy: see add_backup_policy.", FORMATS);
  showTable(byId("slots"), slots, "No replication slots.", FORMATS);
  await showChunks(new Set(tables.rows.map(([name]) => name)));
}
