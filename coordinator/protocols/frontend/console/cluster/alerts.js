// The Alerts tab: this database's alerts, and its rules with their states and problems.

import { byId, element, field, quiet, showFigures } from "../elements.js";
import { linkTo } from "../links.js";
import { lookUp } from "../server.js";
import { showTable } from "../table.js";
import { count, rounded, withoutFraction } from "../values.js";
import { showStatus } from "./status.js";

/** @import { Rows } from "../server.js" */

const ALERTS_MAX = 2000;
const COUNTS = `SELECT pg_catalog.count(fired_at), pg_catalog.count(*) - pg_catalog.count(fired_at) FROM seriatim_information.alerts`;
const ALERTS = `SELECT state AS "State", name AS "Alert", labels - 'alertname'::text AS "Labels", annotations AS "Annotations",
    value AS "Value", active_at AS "Active since"
  FROM seriatim_information.alerts ORDER BY state, active_at DESC, name, labels::text LIMIT ${ALERTS_MAX}`;
/** The rules that need attention come first. */
const RULES = `SELECT CASE WHEN NOT scheduled THEN 'paused' WHEN health = 'err' THEN 'failing' WHEN health = 'unknown' THEN 'not run yet'
      ELSE coalesce(state, 'recording') END AS "State",
    pg_catalog.json_build_array(name, file, group_name) AS "Rule",
    pg_catalog.json_build_array(expr, group_type, last_error, warning) AS "Expression",
    nullif(for_duration, interval '0') AS "For", last_evaluation AS "Last evaluation",
    pg_catalog.round(1000 * extract(epoch FROM last_duration)) AS "ms"
  FROM seriatim_information.rules
  ORDER BY health <> 'err', nullif(state, 'inactive'), warning IS NULL, file, group_position, position`;

/** @type {Record<string, string>} */
const STYLES = { firing: "bad", failing: "bad", pending: "warning", paused: "warning" };

/** @param {...(Node | string)} lines */
const stacked = (...lines) => element("div", { class: "stacked" }, ...lines);

/** @param {string} json An object of texts. */
const pairs = (json) => stacked(...Object.entries(JSON.parse(json)).map(([name, value]) => element("span", {}, quiet(`${name} `), String(value))));

/** @type {import("../table.js").Formats} */
const FORMATS = {
  State: (state) => element("span", { class: STYLES[state] ?? "quiet" }, state),
  Labels: pairs,
  Annotations: pairs,
  Value: rounded,
  "Active since": withoutFraction,
  "Last evaluation": withoutFraction,
  Rule(json) {
    const [name, file, group] = JSON.parse(json);
    return stacked(name, element("small", {}, `${file} · ${group}`));
  },
  Expression(json) {
    const [text, language, error, warning] = JSON.parse(json);
    const code = element("code", {}, language === "promql" ? element("a", { href: linkTo("promql", { text }) }, text) : text);
    return stacked(code, element("span", { class: "bad" }, error ?? ""), element("span", { class: "warning" }, warning ?? ""));
  },
};

/** @type {(id: string, result: Rows, whenEmpty: string) => void} */
function showMatching(id, { columns, rows }, whenEmpty) {
  const wanted = field("rule-filter").value.toLowerCase();
  const matching = rows.filter((row) => row.join(" ").toLowerCase().includes(wanted));
  showTable(byId(id), { columns, rows: matching }, rows.length > 0 ? "None matches the filter." : whenEmpty, FORMATS);
}

/** @type {(number: number, style: string) => HTMLElement} */
const figure = (number, style) => element("span", { class: number > 0 ? style : "" }, count(number));

export async function showAlerts() {
  await showStatus();
  const [counts, alerts, rules] = await Promise.all([COUNTS, ALERTS, RULES].map(lookUp));
  const [firing, pending] = counts.rows[0].map(Number);
  showFigures(byId("alert-figures"), {
    Firing: figure(firing, "bad"),
    Pending: figure(pending, "warning"),
    Rules: count(rules.rows.length),
    "Failing rules": figure(rules.rows.filter(([state]) => state === "failing").length, "bad"),
    "Rules with warnings": figure(rules.rows.filter(([, , expression]) => JSON.parse(String(expression)).at(-1)).length, "warning"),
  });
  byId("alerts-title").textContent = firing + pending > ALERTS_MAX ? `The first ${count(ALERTS_MAX)} alerts` : "Alerts";
  const showLists = () => {
    showMatching("alert-list", alerts, "No alert is firing or pending.");
    showMatching("rule-list", rules, "This database has no rules that you may see. The command “seriatim rules load” adds some.");
  };
  byId("rule-filter").oninput = showLists;
  showLists();
}
