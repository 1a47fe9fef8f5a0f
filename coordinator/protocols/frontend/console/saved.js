// The role's saved queries, which the server keeps: their lists, and the dialog that saves one.

import { button, byId, element, field, quiet, report } from "./elements.js";
import { linkTo } from "./links.js";
import { post } from "./server.js";
import { compareNames } from "./values.js";

/** @import { Fields } from "./links.js" */

const dialog = /** @type {HTMLDialogElement} */ (byId("saving"));

/** @param {Fields} query */
export const linkToSaved = ({ language, name, text, chart, series, instant }) => linkTo(language, { name, text, chart, series, instant });

/** @param {Fields} query */
function entry(query) {
  const remove = () => confirm(`Delete the saved query "${query.name}"?`) && syncSaved({ delete: query.name }).catch(report);
  const link = element("a", { href: linkToSaved(query), title: query.text }, query.name);
  return element("div", { class: "entry" }, link, button("×", remove, { class: "link", title: "Delete", "aria-label": `Delete ${query.name}` }));
}

/**
 * Makes a change, if one is given, and shows what is saved then.
 * @param {Record<string, string>} change
 * @param {Fields} [definition]
 */
export async function syncSaved(change = {}, definition) {
  const byName = await (await post("saved", change, { body: JSON.stringify(definition) })).json();
  /** @type {Fields[]} */
  const queries = Object.keys(byName).sort(compareNames).map((name) => ({ ...byName[name], name }));
  for (const language of ["sql", "promql"]) {
    const entries = queries.filter((query) => query.language === language).map(entry);
    byId(`saved-${language}`).replaceChildren(...(entries.length ? entries : [quiet("There are none yet.")]));
  }
  return queries;
}

/** @type {(language: string, fields: Fields, saved: (name: string) => void) => Promise<void>} */
export async function offerToSave(language, { name, ...fields }, saved) {
  const queries = await syncSaved();
  const typed = () => field("title").value.trim();
  const existing = () => queries.find((query) => query.name === typed());
  const showEffect = () => (byId("keep").textContent = existing() ? "Replace" : "Save");
  field("title").value = name;
  field("pinned").checked = existing()?.dashboard !== "no";
  byId("refusal").textContent = "";
  showEffect();
  dialog.oninput = showEffect;
  dialog.onsubmit = (event) => {
    event.preventDefault();
    syncSaved({ save: typed() }, { ...fields, language, dashboard: field("pinned").checked ? "yes" : "no" }).then(
      () => {
        dialog.close();
        saved(typed());
      },
      (error) => (byId("refusal").textContent = error.message),
    );
  };
  dialog.showModal();
  field("title").select();
}

byId("dismiss").onclick = () => dialog.close();
