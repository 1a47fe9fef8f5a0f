// Logging in, and changing between the tabs.

import { showCluster } from "./cluster.js";
import { byId, field, report } from "./elements.js";
import { showGraphs } from "./graphs.js";
import { showImport } from "./import.js";
import { showPromql } from "./promql.js";
import { login, logIn, logOut } from "./server.js";
import { showRunning, showSlow } from "./statements.js";
import { openStatement, showWorkbench } from "./workbench.js";

const REFRESH_MS = 5000;
const DEMO_QUERY = `SELECT time_bucket('1 hour', time) AS hour, site,
  round(avg(power_kw)) AS power_kw, round(avg(wind_ms)::numeric, 1) AS wind_ms
FROM wind JOIN turbines ON turbines.id = wind.turbine
WHERE time > now() - interval '7 days'
GROUP BY hour, site ORDER BY hour, site`;

/** @typedef {{name: string, show: () => Promise<unknown>, isLive?: boolean}} View */

/** @type {View} */
const LOGIN = { name: "login", show: async () => byId("password").focus() };
/** @type {View[]} */
const TABS = [
  { name: "cluster", show: showCluster, isLive: true },
  { name: "activity", show: () => showRunning().then(showGraphs), isLive: true },
  { name: "slow", show: showSlow },
  { name: "sql", show: showWorkbench },
  { name: "promql", show: showPromql },
  { name: "import", show: showImport },
];

let refresh = 0;

const currentView = () => (login ? (TABS.find(({ name }) => location.hash === `#${name}`) ?? TABS[0]) : LOGIN);

/** @param {View} view */
async function keepFresh(view) {
  const error = view.isLive && document.hidden ? null : await view.show().then(() => null, (error) => error);
  if (view !== currentView()) return;
  if (error || view.isLive) report(error);
  clearTimeout(refresh);
  if (view.isLive) refresh = window.setTimeout(() => keepFresh(view), REFRESH_MS);
}

function navigate() {
  const view = currentView();
  byId("tabs").hidden = !login;
  byId("who").textContent = login && `${login.user} in ${login.database}`;
  for (const part of document.querySelectorAll("[data-view]")) part.toggleAttribute("hidden", part.getAttribute("data-view") !== view.name);
  for (const link of byId("tabs").querySelectorAll("a")) link.setAttribute("aria-current", String(link.hash === `#${view.name}`));
  report(null);
  clearTimeout(refresh);
  keepFresh(view);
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
addEventListener("hashchange", navigate);
navigate();

// `seriatim demo` opens this address. Its cluster asks for no password.
if (location.hash === "#demo") logIn("postgres", "", "multinode").then(() => openStatement(DEMO_QUERY), report);
