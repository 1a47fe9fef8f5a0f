// The SQL tab: it runs the editor's statements and shows their result.

import { Chart } from "./charts/chart.js";
import { Editor } from "./editor.js";
import { button, byId, element, report, reportIn } from "./elements.js";
import * as history from "./history.js";
import { copyLink, showLink } from "./links.js";
import { plan } from "./plan.js";
import { choice, currentSpan, placeholders } from "./range.js";
import { offerToSave, syncSaved } from "./saved.js";
import { fetchRelations, showSchema } from "./schema.js";
import { ask, doubtAbout, once, ServerError } from "./server.js";
import { showTable } from "./table.js";
import { count, csv } from "./values.js";

const EXAMPLE = `SELECT time, sin(extract(epoch FROM time) / 400) AS wave
FROM generate_series($from, $to, $step) AS time`;

const editor = new Editor(byId("editor"), { label: "Statements", run: () => run(), changed });
const chart = new Chart(byId("picture"), { height: 300, choiceChanged: updateLink });
/** @type {{request: AbortController, isAutomatic: boolean} | null} */
let running = null;
/** @type {{from: number, text: string, choice: import("./range.js").Choice | null} | null} The query of the result, and the range if it uses that. */
let shown = null;
/** The name under which the query was opened or saved. */
let name = "";
/** The role whose slow query was put into the editor. Plans are made as that role until the viewer runs something. */
let author = "";

/** @returns {import("./links.js").Fields} */
const fields = (text = editor.statements().text) => ({ name, text, ...chart.choicesFor(text) });

/** @param {string} text */
function changed(text) {
  history.keepDraft(text);
  showLink("sql", null);
}

function followRange() {
  if (shown?.choice && shown.choice !== choice) run({ isAutomatic: true, statements: shown });
}

function updateLink() {
  const text = editor.text();
  if (shown?.text === text && history.mayKeep(text)) showLink("sql", fields(text));
}

/** @param {import("./links.js").Fields} linked */
export function openWorkbench(linked) {
  if (!editor.text()) editor.replace(history.draft() || EXAMPLE);
  editor.focus();
  if (!linked.text) return;
  // The history keeps the text that the link replaces.
  if (![EXAMPLE, linked.text].includes(editor.text())) history.add(editor.text().trim());
  name = linked.name ?? "";
  editor.replace(linked.text);
  chart.choose(editor.text(), linked);
  run({ isAutomatic: true });
}

export async function showWorkbench() {
  followRange();
  updateLink();
  showHistory();
  await syncSaved();
  await refreshSchema();
}

/**
 * Opens this tab and runs a statement. With a role, it only shows the plan that this role would get.
 * @param {string} sql
 */
export function openStatement(sql, role = "") {
  location.hash = "sql";
  editor.replace(sql);
  [author, name] = [role, ""];
  chart.choose(sql);
  run({ explains: role !== "" });
}

async function refreshSchema() {
  const relations = await fetchRelations();
  editor.completeWith(relations);
  showSchema(relations, { insert: (text) => editor.insert(text), run: openStatement });
}

function showHistory() {
  byId("history").replaceChildren(...history.entries().map((text) => button(text.slice(0, 100), () => editor.replace(text), { class: "link", title: text })));
}

/** @param {...string} parts */
const say = (...parts) => (byId("status").textContent = parts.join(" · "));

/** @param {string} text */
const remark = (text) => (byId("remark").textContent = text);

/** A run is automatic if a link or a new time range has started it. The server lets it have no effect, so any other run may replace it. */
async function run({ explains = false, isAutomatic = false, statements: { from, text } = editor.statements() } = {}) {
  if (running && !running.isAutomatic) return;
  running?.request.abort();
  if (!explains) author = "";
  const [started, role, span, chosen] = [performance.now(), author, currentSpan(), choice];
  const { signal } = (running = { request: new AbortController(), isAutomatic }).request;
  if (!role && !isAutomatic) history.add(text.trim());
  showHistory();
  reportIn("sql", null);
  remark("");
  editor.clearError();
  shown = null;
  chart.clear();
  byId("result").replaceChildren();
  [byId("cancel").hidden, byId("download").hidden] = [false, true];
  say("Running…");
  const mayWrite = !explains && !isAutomatic;
  try {
    const parameters = { explain: explains ? "yes" : "", read_only: isAutomatic ? "yes" : "", role, ...placeholders(span), ...(mayWrite && once()) };
    const result = await ask(text, { parameters, signal, progress: (rows) => say(`${count(rows)} rows so far…`) });
    const outcome = result.truncated ? `Stopped after ${count(result.rows.length)} rows: use seriatim export to get all` : result.tag;
    say(outcome + (role && ` as ${role}`), `${Math.round(performance.now() - started)} ms`, ...result.notices);
    if (explains) showPlan(result);
    else if (result.columns.length) showRows(text, result, span);
    if (result.tag.startsWith("SELECT") && result.columns.length) shown = { from, text, choice: result.uses_range ? chosen : null };
    updateLink();
    if (/create|alter|drop/i.test(text)) refreshSchema().catch(report);
  } catch (error) {
    if (signal !== running?.request.signal) return;
    const needsConsent = isAutomatic && error instanceof ServerError && error.isRefusedEffect;
    const doubt = mayWrite ? doubtAbout(error) : null;
    const committed = error instanceof ServerError && error.hasCommitted ? ["Not everything was rolled back"] : [];
    if (doubt) say("The outcome is unknown");
    else say(signal.aborted ? "Cancelled" : needsConsent ? "Not run" : "Failed", ...committed);
    if (signal.aborted && mayWrite) remark("If the run had already committed changes, they stay.");
    reportIn("sql", needsConsent ? new Error("This text would change something, so it was not run. Read all of it before you press Run.") : (doubt ?? error));
    if (error instanceof ServerError && error.position && !needsConsent) {
      // The server counts characters, and the editor counts UTF-16 units.
      say(`Failed at ${editor.markError(from + [...text].slice(0, error.position - 1).join("").length, error.message)}`, ...committed);
    }
  }
  [byId("cancel").hidden, running] = [true, null];
  followRange();
}

/** @param {import("./server.js").Result} result */
function showPlan(result) {
  const [tree, caption] = plan(result);
  byId("picture").append(tree, caption);
  tree.scrollTo((tree.scrollWidth - tree.clientWidth) / 2, 0);
}

/** @type {(text: string, result: import("./server.js").Result, span: import("./range.js").Span) => void} */
function showRows(text, result, span) {
  showTable(byId("result"), result, "No rows.");
  byId("download").hidden = false;
  byId("download").onclick = () => {
    const { file, guardedCount } = csv(result);
    const href = URL.createObjectURL(file);
    element("a", { href, download: result.truncated ? "first-rows.csv" : "result.csv" }).click();
    URL.revokeObjectURL(href);
    const guarded = guardedCount === 1 ? "One text has" : `${count(guardedCount)} texts have`;
    remark(guardedCount ? `${guarded} an apostrophe in front, so that a spreadsheet sees no formula. Seriatim's import removes it.` : "");
  };
  chart.show(text, result, result.uses_range ? span : undefined);
}

addEventListener("revert", () => shown && run({ isAutomatic: true, statements: shown }));
byId("run").onclick = () => run();
byId("explain").onclick = () => run({ explains: true });
byId("cancel").onclick = () => running?.request.abort();
byId("save-sql").onclick = () => offerToSave("sql", fields(), (saved) => say(`Saved as ${(name = saved)}`)).catch(report);
byId("link-sql").onclick = () => copyLink(byId("link-sql"), "sql", fields());
byId("forget").onclick = () => {
  history.clear();
  showHistory();
};
