// The Dashboard tab: the results of the saved queries over one time range. The server lets none of them have an effect.

import { Chart } from "./charts/chart.js";
import { byId, element } from "./elements.js";
import { showLink } from "./links.js";
import { evaluate } from "./promql/api.js";
import { currentSpan, placeholders } from "./range.js";
import { linkToSaved, syncSaved } from "./saved.js";
import { ask, ServerError } from "./server.js";
import { showTable } from "./table.js";
import { count, isNumber, isTime, numberText, timeText } from "./values.js";

/** @import { Fields } from "./links.js" */
/** @import { Span } from "./range.js" */

/** The server has ten seats for all consoles. */
const RUNNING_MAX = 2;
const ROWS_MAX = 100_000;
const TIMEOUT_SECONDS = 60;

/** @type {Map<string, Panel>} By the whole definition, so that a query that was replaced gets a new one. */
let panels = new Map();
let round = new AbortController();

class Panel {
  #query;
  #figure = element("figure", {});
  #chart = new Chart(this.#figure, { height: 220 });
  #table = element("div", {});
  #note = element("p", { class: "quiet" }, "Loading…");

  /** @param {Fields} query */
  constructor(query) {
    this.#query = query;
    this.#chart.choose(query.text, query);
    const title = element("h2", {}, element("a", { href: linkToSaved(query), title: "Edit this query" }, query.name));
    this.card = element("section", { class: "card" }, title, this.#figure, this.#table, this.#note);
  }

  /** @type {(span: Span, outdated: AbortSignal) => Promise<void>} */
  async refresh(span, outdated) {
    const limit = new AbortController();
    const timer = setTimeout(() => limit.abort(new Error(`The query took more than ${TIMEOUT_SECONDS} seconds.`)), TIMEOUT_SECONDS * 1000);
    /** @param {number} rows */
    const progress = (rows) => rows > ROWS_MAX && limit.abort(new Error(`The result has more than ${count(ROWS_MAX)} rows. Group them into buckets of $step.`));
    const signal = AbortSignal.any([outdated, limit.signal]);
    try {
      const parameters = { read_only: "yes", ...placeholders(span) };
      const result = await (this.#query.language === "sql" ? ask(this.#query.text, { parameters, signal, progress }) : evaluate(this.#query, span, signal));
      signal.throwIfAborted();
      this.#show(result, span);
      this.card.classList.remove("failed");
    } catch (error) {
      if (outdated.aborted) return;
      const hasEffect = error instanceof ServerError && error.isRefusedEffect;
      this.#note.textContent = hasEffect ? "This query would change something, so the dashboard does not run it." : (limit.signal.reason ?? error).message;
      this.card.classList.add("failed");
    } finally {
      clearTimeout(timer);
    }
  }

  /** @type {(result: import("./server.js").Answer, span: Span) => void} */
  #show(result, span) {
    const { columns, rows } = result;
    const isDrawn = this.#chart.show(this.#query.text, result, span);
    const value = rows.length === 1 && columns.length === 1 && isNumber(columns[0]) ? rows[0][0] : null;
    if (isDrawn) this.#table.replaceChildren();
    else if (value !== null) this.#table.replaceChildren(element("p", { class: "single", title: value }, numberText(value)));
    else showTable(this.#table, result, result.uses_range ? "There is no data in this time range." : "No rows.");
    const advice = isDrawn && columns.some(isTime) && !result.uses_range ? ["Use $from and $to in this query, so that it reads only the time range."] : [];
    this.#note.textContent = [...result.notices, ...advice].join(" ");
  }
}

export const stopDashboard = () => round.abort();

export async function showDashboard() {
  stopDashboard();
  const [{ signal }, span] = [(round = new AbortController()), currentSpan()];
  showLink("dashboard", {});
  const queries = (await syncSaved()).filter((query) => query.dashboard !== "no");
  if (signal.aborted) return;
  const keys = queries.map((query) => JSON.stringify(query));
  if (keys.join() !== [...panels.keys()].join()) {
    panels = new Map(keys.map((key, at) => [key, panels.get(key) ?? new Panel(queries[at])]));
    byId("panels").replaceChildren(...[...panels.values()].map(({ card }) => card));
  }
  byId("welcome").hidden = panels.size > 0;
  const waiting = panels.values();
  const work = async () => {
    for (const panel of waiting) await panel.refresh(span, signal);
  };
  await Promise.all(Array.from({ length: RUNNING_MAX }, work));
  if (!signal.aborted) byId("updated").textContent = `Updated at ${timeText(Date.now() / 1000).slice(11, 19)}`;
}
