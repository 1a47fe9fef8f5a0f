// The dialog that lists a table's recent commits, and reverts one of them.

import { button, byId, quiet } from "./elements.js";
import { ask, lookUp } from "./server.js";
import { showTable } from "./table.js";
import { count, inChosenZone, literal, withoutFraction } from "./values.js";

/** @import { Row } from "./server.js" */

const dialog = /** @type {HTMLDialogElement} */ (byId("commits"));
/** The table of the dialog. A list that arrives late for another table is not shown. */
let shown = "";

/** @type {(text: string, style?: string) => unknown} */
const say = (text, style = "") => Object.assign(byId("reverted"), { textContent: text, className: style });

/** @param {string} number */
const rows = (number) => `${count(number)} ${number === "1" ? "row" : "rows"}`;

/** @param {string} table Its name as a statement must spell it. */
export async function openCommits(table) {
  open(table);
  say("");
  await list(table);
}

/** @param {string} table */
function open(table) {
  shown = table;
  byId("commits-title").textContent = `Recent commits of ${table}`;
  byId("commit-list").replaceChildren(quiet("Loading…"));
  dialog.showModal();
}

/** @param {string} table */
async function list(table) {
  // Commits that only add rows are counted apart, or steady ingest would hide a DELETE within seconds.
  const query = `SELECT lsn AS "Action", time AS "Time", added AS "Added", removed AS "Removed", lsn AS "Commit"
    FROM (SELECT *, pg_catalog.row_number() OVER (PARTITION BY removed > 0 ORDER BY lsn DESC) AS n FROM seriatim.commits(${literal(table)})) c
    WHERE n <= 50 ORDER BY lsn DESC`;
  const result = await lookUp(query).catch((/** @type {Error} */ error) => error);
  if (table !== shown) return;
  if (result instanceof Error) return byId("commit-list").replaceChildren(result.message);
  showTable(byId("commit-list"), result, "The history has no commit of this table.", {
    Action: (_, row) => button("Revert", () => revert(table, row)),
    Time: withoutFraction,
    Added: count,
    Removed: count,
  });
}

/** @type {(table: string, commit: Row) => Promise<void>} */
async function revert(table, commit) {
  const [lsn, time, added, removed] = commit.map(String);
  const question = `Revert the commit of ${withoutFraction(inChosenZone(time))} in ${table}?`;
  if (!confirm(`${question}\nThis removes ${rows(added)} and puts back ${rows(removed)}.`)) return;
  for (const action of byId("commit-list").querySelectorAll("button")) action.disabled = true;
  say("Reverting…");
  await ask(`CALL seriatim.revert(${literal(table)}, ${literal(lsn)})`, { parameters: { own: "yes" } }).then(
    ({ notices }) => say(notices.join("\n") || "The commit was reverted.", "good"),
    (error) => say(error.message, "bad"),
  );
  // The outcome must be seen, even if the dialog was closed meanwhile.
  open(table);
  await list(table);
}

byId("close-commits").onclick = () => dialog.close();
