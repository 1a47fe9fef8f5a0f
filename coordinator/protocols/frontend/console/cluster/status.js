// The cluster's status, and its problems as `seriatim status` prints them. The server judges them, and the page adds none.

import { byId, element, quiet } from "../elements.js";
import { lookUp } from "../server.js";

/**
 * @typedef {{severity: string, message: string, remedy: string}} Problem
 * @typedef {{flag: string | null, tiered_count: number, moving_count: number, retired_count: number}} Tier
 * @typedef {{tier_cache_bytes: number | null, tier_disk_free_bytes: number | null}} DataNode
 * @typedef {{health: string, problems: Problem[], tier: Tier, nodes: DataNode[]}} Status
 */

/** @type {Record<string, string>} */
const STYLES = { critical: "bad", warning: "warning", healthy: "good" };

/** @param {string} health */
const styled = (health) => element("span", { class: STYLES[health] ?? "quiet" }, health);

/** @param {Problem} problem */
const entry = ({ severity, message, remedy }) => element("li", {}, element("div", {}, styled(severity), `: ${message}`), quiet(remedy));

/** @type {(health: string, details: Node | string) => void} */
const show = (health, details) => byId("health").replaceChildren(element("h2", {}, "Status: ", styled(health)), details);

/** @returns {Promise<Status | null>} Null if the role may not see it. */
async function fetchStatus() {
  const allowed = await lookUp("SELECT 1 WHERE pg_catalog.pg_has_role('pg_read_all_stats', 'USAGE')");
  return allowed.rows.length ? JSON.parse(String((await lookUp("SELECT pg_catalog.seriatim_status()")).rows[0][0])) : null;
}

export async function showStatus() {
  const status = await fetchStatus().catch((error) => {
    show("unknown", "");
    throw error;
  });
  if (status) show(status.health, element("ul", {}, ...status.problems.map(entry)));
  else show("unknown", quiet("Only superusers and members of pg_monitor see the cluster's problems, such as alerts that reach nobody."));
  return status;
}
