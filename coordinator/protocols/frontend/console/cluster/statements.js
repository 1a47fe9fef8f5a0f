// The lists of running statements and of slow ones, and who has used the most processor time.

import { button, byId, element, report } from "../elements.js";
import { lookUp, OWN_MARK } from "../server.js";
import { showTable } from "../table.js";
import { count, literal, size, withoutFraction } from "../values.js";
import { openStatement } from "../workbench.js";

/** The importer's own look-ups begin with this. */
const IMPORT_MARK = "SELECT /* import */";
const RUNNING = `SELECT query_start AS "Action", pid AS "Process",
    pg_catalog.round(extract(epoch FROM pg_catalog.now() - query_start), 1) AS "Seconds",
    query AS "Statement", usename AS "Role", datname AS "Database", state AS "State", wait_event AS "Waits for"
  FROM pg_stat_activity WHERE state <> 'idle' AND pid <> pg_catalog.pg_backend_pid() AND query NOT LIKE '${OWN_MARK}%' ORDER BY query_start`;
const SLOW = `SELECT query AS "Plan", duration_ms AS "ms", query AS "Statement", usename AS "Role", application_name AS "Application",
    cpu_ms / 1000 AS "Processor time", rows_read AS "Rows read", started AS "Started"
  FROM seriatim_information.slow_queries WHERE datname = pg_catalog.current_database() AND query NOT LIKE '${OWN_MARK}%'
    AND query NOT LIKE '${IMPORT_MARK}%' ORDER BY duration_ms DESC`;
const CONSUMERS = `SELECT role_name AS "Role", application_name AS "Application", datname AS "Database", cpu_ms / 1000 AS "Processor time",
    cpu_ms / nullif(pg_catalog.sum(cpu_ms) OVER (), 0) AS "Share", calls AS "Calls", rows_read AS "Rows read", bytes_read AS "Bytes read", stats_since AS "Since"
  FROM seriatim_information.consumers ORDER BY cpu_ms DESC LIMIT 10`;
const TOP = `SELECT total_cpu_time / 1000 AS "Processor time", query AS "Statement", role_name AS "Role", calls AS "Calls",
    rows_read AS "Rows read", bytes_read AS "Bytes read"
  FROM pg_stat_statements WHERE dbid = (SELECT oid FROM pg_database WHERE datname = pg_catalog.current_database())
    AND queryid IS NOT NULL AND query NOT LIKE '${OWN_MARK}%' AND query NOT LIKE '${IMPORT_MARK}%' ORDER BY total_cpu_time DESC LIMIT 10`;

/** @type {import("../table.js").Formats} */
const FORMATS = {
  Started: withoutFraction,
  Since: withoutFraction,
  "Processor time": (seconds) => `${Number(seconds).toFixed(2)}\u00a0s`,
  Share: (share) => `${Math.round(100 * Number(share))}\u00a0%`,
  Calls: count,
  "Rows read": count,
  "Bytes read": (bytes) => size(Number(bytes)),
  Statement: (text) => element("code", {}, text),
  Plan: (sql, [, , , role]) => (/^\s*(select|with|\(|--|\/\*)/i.test(sql) ? button("Plan", () => openStatement(sql, String(role))) : ""),
  Action: (started, [, pid, , , , , state]) => (state === "active" ? button("Cancel", () => cancel(Number(pid), started).catch(report)) : ""),
};

/**
 * The start time keeps this from cancelling a later statement of the same session.
 * @param {number} pid
 * @param {string} started
 */
async function cancel(pid, started) {
  await lookUp(`SELECT pg_catalog.pg_cancel_backend(pid) FROM pg_stat_activity WHERE pid = ${pid} AND query_start = ${literal(started)}`);
  await showRunning();
}

export async function showRunning() {
  showTable(byId("running"), await lookUp(RUNNING), "Nothing is running.", FORMATS);
}

/** @returns {Promise<void>} */
export async function showConsumers() {
  showTable(byId("consumers"), await lookUp(CONSUMERS), "There have been no statements.", FORMATS);
}

export async function showSlow() {
  showTable(byId("statements"), await lookUp(SLOW), "There have been none.", FORMATS);
  showTable(byId("top-statements"), await lookUp(TOP), "There have been none.", FORMATS);
}
