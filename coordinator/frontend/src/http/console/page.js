// Logging in, and the three views. The password stays in this module's memory, and goes with each request.

import { chart } from "./chart.js";
import { element, quiet, size, table } from "./elements.js";
import { plan } from "./plan.js";

const REFRESH_MS = 5000;

const NODES = `SELECT n.node_name AS "Node", CASE WHEN n.node_up THEN 'up' ELSE 'down' END AS "State", count(r.state) AS "Replicas",
    count(CASE WHEN r.state <> 'in sync' OR NOT r.node_up THEN 1 END) AS "Behind or away", sum(r.total_bytes) AS "Disk"
  FROM timescaledb_information.data_node n LEFT JOIN seriatim_information.replicas r ON r.node_name = n.node_name GROUP BY 1, 2 ORDER BY 1`;
const TABLES = `SELECT table_schema || '.' || table_name AS "Table", count(*) AS "Chunks", min(copies) AS "Fewest copies", sum(n) AS "Rows", sum(bytes) AS "Disk"
  FROM (SELECT table_schema, table_name, count(CASE WHEN state = 'in sync' AND node_up THEN 1 END) AS copies, max(num_rows) AS n, sum(total_bytes) AS bytes
    FROM seriatim_information.replicas GROUP BY table_schema, table_name, chunk_name) chunks GROUP BY 1 ORDER BY 1`;
const JOBS = `SELECT j.application_name AS "Job", j.hypertable_name AS "Table", j.schedule_interval AS "Every", s.last_run_status AS "Last run",
    s.total_failures AS "Failures", s.next_start AS "Next start"
  FROM timescaledb_information.jobs j LEFT JOIN timescaledb_information.job_stats s ON s.job_id = j.job_id ORDER BY j.job_id`;
const SLOW = `SELECT query AS "Plan", duration_ms AS "ms", query AS "Statement", usename AS "Role", started AS "Started"
  FROM seriatim_information.slow_queries WHERE datname = current_database() AND query NOT LIKE '%seriatim_information.%' ORDER BY duration_ms DESC`;

const byId = (id) => document.getElementById(id);
const flagged = (text, isBad) => element("span", isBad ? { class: "bad" } : {}, text);
const orDash = (show) => (value, row) => (value === null ? quiet("–") : show(value, row));
const toSeconds = (time) => time.replace(/\.\d+/, "");

const CELLS = new Map(
  Object.entries({
    State: (state) => flagged(state, state !== "up"),
    "Behind or away": (count) => flagged(count, count > 0),
    "Fewest copies": (count) => flagged(count, count < 1),
    "Last run": (status) => flagged(status, status === "Failed"),
    Table: String,
    Failures: String,
    Rows: (count) => Number(count).toLocaleString("en"),
    Disk: size,
    "Next start": toSeconds,
    Started: toSeconds,
    Statement: (text) => element("code", {}, text),
    Plan: (sql, [, , , role]) => planButton(sql, role),
  }).map(([name, show]) => [name, orDash(show)]),
);

let login = null;
let running = null;
// The role whose slow query was put into the editor. Plans are made as that role until the viewer runs something.
let author = "";
let refresh = 0;

async function ask(sql, { explain = "", role = "", signal, as = login } = {}) {
  const headers = { authorization: `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${as.user}:${as.password}`)))}` };
  const response = await fetch(`console/sql?${new URLSearchParams({ db: as.database, explain, role })}`, { method: "POST", headers, body: sql, signal });
  const answer = await response.json();
  if (!response.ok) throw new Error([`${answer.message} (${answer.sqlstate})`, answer.detail, answer.hint].filter(Boolean).join("\n"));
  return answer;
}

function report(error) {
  byId("error").hidden = !error;
  byId("error").textContent = error?.message ?? "";
}

async function showCluster() {
  const [nodes, tables, jobs] = await Promise.all([NODES, TABLES, JOBS].map((sql) => ask(sql)));
  const total = ({ rows }, at) => rows.reduce((sum, row) => sum + Number(row[at]), 0);
  const share = (bad, all) => flagged(`${all - bad} of ${all}`, bad > 0);
  const figures = {
    Leader: `no. ${nodes.leader} of ${nodes.coordinators}`,
    "Data nodes up": share(nodes.rows.filter(([, state]) => state !== "up").length, nodes.rows.length),
    "Replicas in sync": share(total(nodes, 3), total(nodes, 2)),
    Chunks: total(tables, 1),
    "Jobs healthy": share(jobs.rows.filter((row) => row[3] === "Failed").length, jobs.rows.length),
    Disk: size(total(nodes, 4)),
  };
  const figure = ([name, value]) => element("div", { class: "card" }, element("dt", {}, name), element("dd", {}, value));
  byId("figures").replaceChildren(...Object.entries(figures).map(figure));
  byId("nodes").replaceChildren(table(nodes, "None yet: see add_data_node.", CELLS));
  byId("tables").replaceChildren(table(tables, "No table of this database has rows yet.", CELLS));
  byId("jobs").replaceChildren(table(jobs, "No policies or jobs.", CELLS));
}

function planButton(sql, role) {
  const button = element("button", {}, "Plan");
  button.onclick = () => {
    history.pushState(null, "", "#sql");
    navigate();
    [byId("editor").value, author] = [sql, role];
    run("yes");
  };
  return /^\s*(select|with|\(|--|\/\*)/i.test(sql) ? button : "";
}

async function run(explain = "") {
  if (running) return;
  if (!explain) author = "";
  const [started, role] = [performance.now(), author];
  running = new AbortController();
  report(null);
  for (const id of ["picture", "result"]) byId(id).replaceChildren();
  [byId("cancel").hidden, byId("status").textContent] = [false, "Running…"];
  try {
    const result = await ask(byId("editor").value, { explain, role, signal: running.signal });
    const outcome = result.truncated ? `Stopped after ${result.rows.length} rows` : result.tag + (role && ` as ${role}`);
    byId("status").textContent = [outcome, `${Math.round(performance.now() - started)} ms`, ...result.notices].join(" · ");
    byId("picture").append(...(explain ? plan(result) : chart(result, byId("editor").offsetWidth || 800)));
    if (!explain && result.columns.length) byId("result").append(table(result, "No rows."));
    const tree = document.querySelector(".plan");
    tree?.scrollTo((tree.scrollWidth - tree.clientWidth) / 2, 0);
  } catch (error) {
    byId("status").textContent = running.signal.aborted ? "Cancelled" : "Failed";
    report(running.signal.aborted ? null : error);
  }
  [byId("cancel").hidden, running] = [true, null];
}

const currentView = () => (login ? (["slow", "sql"].find((view) => location.hash === `#${view}`) ?? "cluster") : "login");

async function keepClusterFresh() {
  if (currentView() !== "cluster") return;
  const error = document.hidden ? null : await showCluster().catch((error) => error);
  if (currentView() === "cluster") report(error);
  clearTimeout(refresh);
  refresh = setTimeout(keepClusterFresh, REFRESH_MS);
}

function navigate() {
  const view = currentView();
  for (const part of document.querySelectorAll("[data-view]")) part.hidden = part.dataset.view !== view;
  for (const link of document.querySelectorAll("nav a")) link.setAttribute("aria-current", link.hash === `#${view}`);
  report(null);
  keepClusterFresh();
  if (view === "sql") byId("editor").focus();
  if (view === "slow") ask(SLOW).then((slow) => byId("statements").replaceChildren(table(slow, "None under this leader.", CELLS)), report);
}

byId("login").onsubmit = (event) => {
  event.preventDefault();
  const as = Object.fromEntries(new FormData(event.target));
  ask("", { as }).then(() => {
    login = as;
    byId("login").reset();
    byId("who").textContent = `${as.user} in ${as.database}`;
    document.querySelector("nav").hidden = false;
    document.querySelector("nav a").focus();
    navigate();
  }, report);
};
byId("logout").onclick = () => location.reload();
byId("run").onclick = () => run();
byId("explain").onclick = () => run("yes");
byId("cancel").onclick = () => running?.abort();
byId("editor").addEventListener("keydown", (event) => event.key === "Enter" && (event.ctrlKey || event.metaKey) && run());
addEventListener("hashchange", navigate);
