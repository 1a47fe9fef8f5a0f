// The PromQL tab: it evaluates an expression over the time range or at its end, and shows the series as a table and a chart.

import { Chart } from "../charts/chart.js";
import { Editor } from "../editor.js";
import { byId, field, report, reportIn } from "../elements.js";
import { copyLink, showLink } from "../links.js";
import { choice, currentSpan } from "../range.js";
import { offerToSave, syncSaved } from "../saved.js";
import { showTable } from "../table.js";
import { evaluate } from "./api.js";
import { language, showMetrics } from "./metrics.js";

const editor = new Editor(byId("expression"), { label: "Expression", hint: "sum by (job) (up)", run, changed: () => showLink("promql", null) });
const chart = new Chart(byId("curves"), { height: 300, choiceChanged: () => showLink("promql", fields()) });
let running = new AbortController();
/** The name under which the query was opened or saved. */
let name = "";
/** @type {import("../range.js").Choice | null} That of the last evaluation. */
let evaluated = null;

/** @returns {import("../links.js").Fields} */
const fields = () => ({ name, text: editor.text(), ...chart.choicesFor(editor.text()), instant: field("instant").checked ? "yes" : "" });

/** @param {import("../links.js").Fields} linked */
export function openPromql(linked) {
  editor.focus();
  if (!linked.text) return;
  [name, field("instant").checked] = [linked.name ?? "", Boolean(linked.instant)];
  editor.replace(linked.text);
  chart.choose(editor.text(), linked);
  run();
}

export async function showPromql() {
  editor.setLanguage(language());
  if (evaluated && evaluated !== choice) run();
  await syncSaved();
  await showMetrics();
}

/** @param {...string} parts */
const say = (...parts) => (byId("outcome").textContent = parts.join(" · "));

async function run() {
  if (!editor.text().trim()) return;
  running.abort();
  const [{ signal }, started, span] = [(running = new AbortController()), performance.now(), currentSpan()];
  evaluated = choice;
  reportIn("promql", null);
  showLink("promql", fields());
  chart.clear();
  byId("points").replaceChildren();
  byId("abort").hidden = false;
  say("Running…");
  try {
    const query = fields();
    const result = await evaluate(query, span, signal);
    say(result.tag, `${Math.round(performance.now() - started)} ms`, ...result.notices);
    showTable(byId("points"), result, "No series.");
    chart.show(query.text, result, span);
    if (query.text === editor.text()) showLink("promql", fields());
  } catch (error) {
    if (signal !== running.signal) return;
    say(signal.aborted ? "Cancelled" : "Failed");
    reportIn("promql", error);
  }
  byId("abort").hidden = true;
}

byId("evaluate").onclick = run;
byId("instant").onchange = run;
byId("abort").onclick = () => running.abort();
byId("save-promql").onclick = () => offerToSave("promql", fields(), (saved) => say(`Saved as ${(name = saved)}`)).catch(report);
byId("link-promql").onclick = () => copyLink(byId("link-promql"), "promql", fields());
