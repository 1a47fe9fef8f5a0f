// The dialog that lists a table's recent commits, and reverts one of them. A revert fires "revert".

import { button, byId, element, quiet } from "./elements.js";
import { ask, doubtAbout, lookUp, once, post } from "./server.js";
import { showTable } from "./table.js";
import { count, inChosenZone, literal, timeText, withoutFraction } from "./values.js";

/** @import { Row } from "./server.js" */

const FIRST_COUNT = 50;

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
  byId("commit-extent").replaceChildren();
  dialog.showModal();
}

/** @param {number} seconds */
function reach(seconds) {
  const length = seconds < 120 ? `${count(seconds)} s` : `${count(Math.floor(seconds / 60))} minutes`;
  return `The history reaches back ${length}, to ${timeText(Date.now() / 1000 - seconds).slice(0, 19)}.`;
}

/** @type {(table: string, kindCount?: number) => Promise<void>} Lists so many commits of each kind. */
async function list(table, kindCount = FIRST_COUNT) {
  // Inserts, updates and deletes are counted apart, and so are the largest commits, or steady traffic would hide a mistake within seconds.
  const query = `SELECT lsn AS "Action", time AS "Time", added AS "Added", removed AS "Removed", lsn AS "Commit", statements AS "Statements", total
    FROM (SELECT *, pg_catalog.count(*) OVER () AS total,
        pg_catalog.row_number() OVER (PARTITION BY removed > 0, removed > added ORDER BY lsn DESC) AS by_age,
        pg_catalog.row_number() OVER (ORDER BY added + removed DESC, lsn DESC) AS by_size
      FROM seriatim.commits(${literal(table)})) c
    WHERE by_age <= ${kindCount} OR by_size <= ${kindCount} ORDER BY lsn DESC`;
  const answers = await Promise.all([lookUp(query), post("history").then((response) => response.json())]).catch((/** @type {Error} */ error) => error);
  if (table !== shown) return;
  if (answers instanceof Error) return byId("commit-list").replaceChildren(answers.message);
  const [all, { seconds }] = answers;
  const result = { columns: all.columns.slice(0, -1), rows: all.rows.map((row) => row.slice(0, -1)) };
  const total = Number(all.rows[0]?.at(-1) ?? 0);
  const part = `These are ${count(all.rows.length)} of ${count(total)} commits: the newest inserts, updates and deletes, and the largest. `;
  byId("commit-extent").replaceChildren(
    ...(total > all.rows.length ? [part, button("Show more", () => list(table, 10 * kindCount), { class: "link" }), element("br", {})] : []),
    `${reach(seconds)} The list begins later if a column has got another type since.`,
  );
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
  const statements = commit[5] === null ? "It may have the statements of several clients.\n" : Number(commit[5]) > 1 ? `It has the statements of ${count(Number(commit[5]))} clients.\n` : "";
  if (!confirm(`${question}\n${statements}This removes ${rows(added)} and puts back ${rows(removed)}. What it changed in tables that are linked by foreign keys is reverted too.`)) return;
  for (const action of byId("commit-list").querySelectorAll("button")) action.disabled = true;
  say("Reverting…");
  await ask(`CALL seriatim.revert(${literal(table)}, ${literal(lsn)})`, { parameters: { own: "yes", ...once() } }).then(
    ({ notices }) => say(notices.join("\n") || "The commit was reverted.", "good"),
    (error) => say((doubtAbout(error) ?? error).message, "bad"),
  );
  dispatchEvent(new Event("revert"));
  // The outcome must be seen, even if the dialog was closed meanwhile.
  open(table);
  await list(table);
}

byId("close-commits").onclick = () => dialog.close();
