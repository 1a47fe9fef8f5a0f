// Logging in, and changing between the tabs.

import { showAlerts } from "./cluster/alerts.js";
import { showGraphs } from "./cluster/graphs.js";
import { showCluster } from "./cluster/overview.js";
import { showRunning, showSlow } from "./cluster/statements.js";
import { showDashboard, stopDashboard } from "./dashboard.js";
import { byId, field, report } from "./elements.js";
import { showImport } from "./import.js";
import { currentTab, linkedFields, linkTo } from "./links.js";
import { openPromql, showPromql } from "./promql/tab.js";
import { restoreRange } from "./range.js";
import { changeDatabase, login, logIn, logOut } from "./server.js";
import { openWorkbench, showWorkbench } from "./workbench.js";

const REFRESH_MS = 5000;
const DEMO_QUERY = `SELECT time_bucket($step, time) AS bucket, site,
  round(avg(power_kw)) AS power_kw, round(avg(wind_ms)::numeric, 1) AS wind_ms
FROM wind JOIN turbines ON turbines.id = wind.turbine
WHERE time >= $from AND time < $to
GROUP BY bucket, site ORDER BY bucket, site`;

/**
 * `open` takes the fields of a link. `show` runs after it, after each change of the time range, and every `refreshMs`.
 * @typedef {{name: string, open?: (linked: import("./links.js").Fields) => void, show: () => Promise<unknown>, refreshMs?: () => number}} View
 */

/** @type {View} */
const LOGIN = { name: "login", show: async () => byId("password").focus() };
/** @type {View[]} */
const TABS = [
  { name: "cluster", show: showCluster, refreshMs: () => REFRESH_MS },
  { name: "activity", show: () => showRunning().then(showGraphs), refreshMs: () => REFRESH_MS },
  { name: "slow", show: showSlow },
  { name: "alerts", show: showAlerts, refreshMs: () => REFRESH_MS },
  { name: "dashboard", show: showDashboard, refreshMs: () => 1000 * Number(field("refresh").value) },
  { name: "sql", open: openWorkbench, show: showWorkbench },
  { name: "promql", open: openPromql, show: showPromql },
  { name: "import", show: showImport },
];

let timer = 0;
/** Counts the calls of `keepFresh`, so that only the latest one goes on. */
let refreshes = 0;

const currentView = () => (login ? (TABS.find(({ name }) => name === currentTab()) ?? TABS[0]) : LOGIN);

function stopRefreshing() {
  clearTimeout(timer);
  stopDashboard();
  return ++refreshes;
}

async function keepFresh() {
  const [view, own] = [currentView(), stopRefreshing()];
  const error = await view.show().then(() => null, (error) => error);
  if (own !== refreshes) return;
  if (error || view.refreshMs) report(error);
  if (view.refreshMs?.()) timer = window.setTimeout(resume, view.refreshMs());
}

/** A page that nobody sees asks for nothing. */
const resume = () => document.hidden || !currentView().refreshMs?.() || keepFresh();

/** @param {View} view */
async function followLink(view) {
  const linked = linkedFields();
  if (linked.db && !login) field("database").value = linked.db;
  if (linked.db && login && linked.db !== login.database) return changeDatabase(linked.db);
  restoreRange(linked);
  view.open?.(linked);
  await keepFresh();
}

function navigate() {
  const view = currentView();
  byId("tabs").hidden = byId("account").hidden = !login;
  byId("who").textContent = login && `${login.user} in ${login.database}`;
  for (const part of document.querySelectorAll("[data-view]")) part.toggleAttribute("hidden", !part.matches(`[data-view~=${view.name}]`));
  for (const link of byId("tabs").querySelectorAll("a")) link.setAttribute("aria-current", String(link.hash === `#${view.name}`));
  report(null);
  stopRefreshing();
  followLink(view).catch(report);
}

byId("login").onsubmit = (event) => {
  event.preventDefault();
  logIn(field("user").value, field("password").value, field("database").value).then(() => {
    field("password").value = "";
    byId("tabs").hidden = false;
    byId("tabs").querySelector("a")?.focus();
    navigate();
  }, report);
};
byId("logout").onclick = logOut;
field("clock").value = localStorage.getItem("zone") ?? "utc";
byId("clock").onchange = () => {
  localStorage.setItem("zone", field("clock").value);
  dispatchEvent(new Event("zonechange"));
};
field("refresh").value = localStorage.getItem("refresh") ?? "10";
byId("refresh").onchange = () => {
  localStorage.setItem("refresh", field("refresh").value);
  keepFresh();
};
document.addEventListener("visibilitychange", resume);
addEventListener("rangechange", keepFresh);
addEventListener("hashchange", navigate);
navigate();

// `seriatim demo` opens this address. Its cluster asks for no password.
if (location.hash === "#demo") logIn("postgres", "", "postgres").then(() => location.replace(linkTo("sql", { text: DEMO_QUERY, range: "7d" })), report);
