// The SQL tab: it runs the editor's statements and shows their result.

import { showChart } from "./chart.js";
import { Editor } from "./editor.js";
import { button, byId, element, report } from "./elements.js";
import * as history from "./history.js";
import { plan } from "./plan.js";
import { fetchRelations, showSchema } from "./schema.js";
import { ask, ServerError } from "./server.js";
import { showTable } from "./table.js";
import { count, csv } from "./values.js";

const EXAMPLE = `SELECT time, sin(extract(epoch FROM time) / 9000) AS wave
FROM generate_series(now() - interval '1 day', now(), interval '10 minutes') AS time`;

const editor = new Editor({ run: () => run(), changed: history.keepDraft });
/** @type {AbortController | null} */
let running = null;
/** The role whose slow query was put into the editor. Plans are made as that role until the viewer runs something. */
let author = "";

export async function showWorkbench() {
  if (!editor.statements().text) editor.replace(history.draft() || EXAMPLE);
  editor.focus();
  showHistory();
  await refreshSchema();
}

/**
 * Opens this tab and runs a statement. With a role, it only shows the plan that this role would get.
 * @param {string} sql
 */
export function openStatement(sql, role = "") {
  location.hash = "sql";
  editor.replace(sql);
  author = role;
  run(role !== "");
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

async function run(explains = false) {
  if (running) return;
  if (!explains) author = "";
  const [{ from, text }, started, role] = [editor.statements(), performance.now(), author];
  const { signal } = (running = new AbortController());
  if (!role) history.add(text.trim());
  showHistory();
  report(null);
  editor.clearError();
  for (const id of ["picture", "result"]) byId(id).replaceChildren();
  [byId("cancel").hidden, byId("download").hidden] = [false, true];
  say("Running…");
  try {
    const parameters = { explain: explains ? "yes" : "", role };
    const result = await ask(text, { parameters, signal, progress: (rows) => say(`${count(rows)} rows so far…`) });
    const outcome = result.truncated ? `Stopped after ${count(result.rows.length)} rows: use seriatim export to get all` : result.tag;
    say(outcome + (role && ` as ${role}`), `${Math.round(performance.now() - started)} ms`, ...result.notices);
    if (explains) showPlan(result);
    else if (result.columns.length) showRows(result);
    if (/create|alter|drop/i.test(text)) refreshSchema().catch(report);
  } catch (error) {
    say(signal.aborted ? "Cancelled" : "Failed");
    report(signal.aborted ? null : error);
    if (error instanceof ServerError && error.position) {
      // The server counts characters, and the editor counts UTF-16 units.
      say(`Failed at ${editor.markError(from + [...text].slice(0, error.position - 1).join("").length, error.message)}`);
    }
  }
  [byId("cancel").hidden, running] = [true, null];
}

/** @param {import("./server.js").Result} result */
function showPlan(result) {
  const [tree, caption] = plan(result);
  byId("picture").append(tree, caption);
  tree.scrollTo((tree.scrollWidth - tree.clientWidth) / 2, 0);
}

/** @param {import("./server.js").Result} result */
function showRows(result) {
  showTable(byId("result"), result, "No rows.");
  byId("download").hidden = false;
  byId("download").onclick = () => {
    const href = URL.createObjectURL(csv(result));
    element("a", { href, download: result.truncated ? "first-rows.csv" : "result.csv" }).click();
    URL.revokeObjectURL(href);
  };
  showChart(byId("picture"), result);
}

byId("run").onclick = () => run();
byId("explain").onclick = () => run(true);
byId("cancel").onclick = () => running?.abort();
byId("forget").onclick = () => {
  history.clear();
  showHistory();
};
