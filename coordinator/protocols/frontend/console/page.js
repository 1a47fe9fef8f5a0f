// Logging in, and changing between the tabs.

import { showAlerts } from "./cluster/alerts.js";
import { showGraphs } from "./cluster/graphs.js";
import { showCluster } from "./cluster/overview.js";
import { showConsumers, showRunning, showSlow } from "./cluster/statements.js";
import { showDashboard, stopDashboard } from "./dashboard.js";
import { byId, field, report, showErrorOf } from "./elements.js";
import { showImport } from "./import.js";
import { claimLink, currentTab, linkedFields, linkTo, showLink } from "./links.js";
import { openPromql, showPromql } from "./promql/tab.js";
import { restoreRange } from "./range.js";
import { changeDatabase, login, logIn, logOut, takeEndedLogin } from "./server.js";
import { timeText } from "./values.js";
import { openWorkbench, showWorkbench } from "./workbench.js";

const REFRESH_MS = 5000;
const OVERDUE_MS = 10_000;
/** A panel may take a minute. */
const DASHBOARD_OVERDUE_MS = 70_000;
const DEMO_QUERY = `SELECT time_bucket($step, time) AS bucket, site,
  round(avg(power_kw)) AS power_kw, round(avg(wind_ms)::numeric, 1) AS wind_ms
FROM wind JOIN turbines ON turbines.id = wind.turbine
WHERE time >= $from AND time < $to
GROUP BY bucket, site ORDER BY bucket, site`;

/**
 * `open` takes the fields of a link. `show` runs after it, after each change of the time range, and every `refreshMs`.
 * If it fails or takes more than `overdueMs`, the figures that it showed at `shownMs` are marked as old.
 * @typedef {object} View
 * @property {string} name
 * @property {(linked: import("./links.js").Fields) => void} [open]
 * @property {() => Promise<unknown>} show
 * @property {() => number} [refreshMs]
 * @property {number} [overdueMs]
 * @property {number} [shownMs]
 * @property {boolean} [isOld]
 */

/** @type {View} */
const LOGIN = { name: "login", show: async () => byId("password").focus() };
const LIVE = { refreshMs: () => REFRESH_MS, overdueMs: OVERDUE_MS };
/** @type {View[]} */
const TABS = [
  { name: "cluster", show: showCluster, ...LIVE },
  { name: "activity", show: () => showRunning().then(showConsumers).then(showGraphs), ...LIVE },
  { name: "slow", show: showSlow, overdueMs: OVERDUE_MS },
  { name: "alerts", show: showAlerts, ...LIVE },
  { name: "dashboard", show: showDashboard, refreshMs: () => 1000 * Number(field("refresh").value), overdueMs: DASHBOARD_OVERDUE_MS },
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

/** @type {(view: View, isOld?: boolean) => void} */
function showAge(view, isOld) {
  view.isOld = isOld;
  byId("age").hidden = !(isOld && view.shownMs);
  byId("age").textContent = `These figures are old. They were last updated at ${timeText((view.shownMs ?? 0) / 1000).slice(0, 19)}.`;
}

async function keepFresh() {
  const [view, own] = [currentView(), stopRefreshing()];
  showAge(view, view.isOld);
  // A server that hangs or is cut off gives no error for minutes.
  if (view.overdueMs) timer = window.setTimeout(() => showAge(view, true), view.overdueMs);
  const error = await view.show().then(() => null, (error) => error);
  if (own !== refreshes) return;
  clearTimeout(timer);
  if (!error) view.shownMs = Date.now();
  showAge(view, Boolean(error && view.overdueMs));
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
  claimLink();
  const view = currentView();
  byId("tabs").hidden = byId("account").hidden = !login;
  byId("who").textContent = login && `${login.user} in ${login.database}`;
  for (const part of document.querySelectorAll("[data-view]")) part.toggleAttribute("hidden", !part.matches(`[data-view~=${view.name}]`));
  for (const link of byId("tabs").querySelectorAll("a")) link.setAttribute("aria-current", String(link.hash === `#${view.name}`));
  showErrorOf(view.name);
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
byId("logout").onclick = () => {
  showLink(currentTab(), null);
  return logOut();
};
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

const ended = takeEndedLogin();
if (ended) {
  [field("user").value, field("database").value] = [ended.user, ended.database];
  report(new Error(`You were logged out: ${ended.reason}`));
}

// `seriatim demo` opens this address. Its cluster asks for no password.
if (location.hash === "#demo") logIn("postgres", "", "postgres").then(() => location.replace(linkTo("sql", { text: DEMO_QUERY, range: "7d" })), report);
