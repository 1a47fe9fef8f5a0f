// Links such as `#sql?text=…&range=6h`. All of a link is in its fragment, which reaches no server and no proxy's log.

import { report } from "./elements.js";
import { choice } from "./range.js";
import { login } from "./server.js";

/** @typedef {Record<string, string>} Fields What a tab needs to show a query again: its `text`, its `chart` and so on. */

const CONFIRMATION_MS = 2500;

export const currentTab = () => location.hash.slice(1).split("?")[0];

/** @returns {Fields} */
export const linkedFields = () => Object.fromEntries(new URLSearchParams(location.hash.slice(currentTab().length + 1)));

/** The browser's history outlives a login. So each of its entries notes the role that first saw it, and loses its link under any other role. */
export function claimLink() {
  if (!login) return;
  const isForeign = history.state !== null && history.state.user !== login.user;
  history.replaceState({ user: login.user }, "", isForeign ? `#${currentTab()}` : location.href);
}

/** @type {(tab: string, fields: Fields) => string} */
export const linkTo = (tab, fields) => `#${tab}?${new URLSearchParams(Object.entries(fields).filter(([, value]) => value))}`;

/** @type {(tab: string, fields: Fields | null) => void} Puts a link into the address bar while its tab is shown. Null removes it. */
export function showLink(tab, fields) {
  const link = fields ? linkTo(tab, { ...fields, db: login?.database ?? "", ...choice }) : `#${tab}`;
  if (currentTab() === tab && location.hash !== link) history.replaceState(history.state, "", link);
}

/** @type {(control: HTMLElement, tab: string, fields: Fields) => Promise<void>} */
export async function copyLink(control, tab, fields) {
  if (tab === "sql" && /password/i.test(fields.text)) return report(new Error('A text with the word "password" is not put into a link.'));
  showLink(tab, fields);
  // A page without TLS has no clipboard, unless it comes from this machine.
  const isCopied = await navigator.clipboard?.writeText(location.href).then(() => true, () => false);
  control.textContent = isCopied ? "Copied" : "Copy it from the address bar";
  setTimeout(() => (control.textContent = "Copy link"), CONFIRMATION_MS);
}
