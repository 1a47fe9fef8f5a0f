// Elements of the page. Whatever comes from the server becomes text nodes, never markup.

/**
 * @template {keyof HTMLElementTagNameMap} Name
 * @param {Name} name
 * @param {Record<string, string | number>} attributes
 * @param {...(Node | string)} children
 */
export function element(name, attributes, ...children) {
  const made = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, String(value));
  made.append(...children);
  return made;
}

/** @param {string} id */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @param {string} id */
export const field = (id) => /** @type {HTMLInputElement} */ (byId(id));

/** @param {string} text */
export const quiet = (text) => element("span", { class: "quiet" }, text);

/** @type {(text: string, onclick: () => unknown, attributes?: Record<string, string>) => HTMLButtonElement} */
export const button = (text, onclick, attributes = {}) => Object.assign(element("button", { type: "button", ...attributes }, text), { onclick });

/** @type {(list: HTMLElement, figures: Record<string, Node | string>) => void} Shows a card for each figure. */
export function showFigures(list, figures) {
  list.replaceChildren(...Object.entries(figures).map(([name, value]) => element("div", { class: "card" }, element("dt", {}, name), element("dd", {}, value))));
}

/** @type {Map<string, unknown>} By the name of the tab. */
const keptErrors = new Map();
let shownTab = "";

/** @param {unknown} error A request that the page has cancelled is no error. */
const isCancellation = (error) => error instanceof Error && error.name === "AbortError";

/** @param {unknown} error It is shown until the next one, or until the tab changes. Null removes it. */
export function report(error) {
  if (isCancellation(error)) return;
  const shown = error ?? keptErrors.get(shownTab);
  byId("error").hidden = !shown;
  byId("error").textContent = shown instanceof Error ? shown.message : "";
}

/** @type {(tab: string, error: unknown) => void} The error of a tab's last run stays with that tab, which may not be shown when it arrives. */
export function reportIn(tab, error) {
  keptErrors.set(tab, isCancellation(error) ? null : error);
  if (tab === shownTab) report(null);
}

/** @param {string} tab */
export function showErrorOf(tab) {
  shownTab = tab;
  report(null);
}
