// The tier and its problems, as `seriatim_status()` has them. Only a role that may call that function sees them.

import { byId, element } from "../elements.js";
import { lookUp } from "../server.js";
import { showTable } from "../table.js";
import { size } from "../values.js";

/**
 * @typedef {{flag: string | null, unusable: string | null, tiered_count: number, moving_count: number, retired_count: number,
 *   unknown_claims_count: number, bucket_error: string | null, move_error: [number, string] | null, damaged_tables: string[]}} Tier
 * @typedef {{name: string, tier_cache_bytes: number | null, tier_disk_free_bytes: number | null, bucket_error: string | null}} DataNode
 * @typedef {{tier: Tier, nodes: DataNode[]}} Status
 */

/** @returns {Promise<Status | null>} */
async function fetchStatus() {
  const allowed = await lookUp("SELECT 1 WHERE pg_catalog.pg_has_role('pg_read_all_stats', 'USAGE')");
  return allowed.rows.length ? JSON.parse(String((await lookUp("SELECT pg_catalog.seriatim_status()")).rows[0][0])) : null;
}

/** @type {(status: Status) => string[]} */
const problemsOf = ({ tier, nodes }) => [
  ...tier.damaged_tables.map((table) => `Objects are missing or damaged in ${table}. Restore it from a backup.`),
  ...nodes.map((node) => node.bucket_error && `Data node ${node.name} cannot use the bucket: ${node.bucket_error}`),
  tier.unusable && `No chunk can move, because ${tier.unusable}.`,
  tier.bucket_error && `The leader cannot use the bucket: ${tier.bucket_error}`,
  tier.move_error && `Chunk ${tier.move_error[0]} cannot move: ${tier.move_error[1]}`,
  tier.unknown_claims_count && "No objects are deleted, because a copy of this cluster has claimed the bucket too. See claim_tier.",
].filter(Boolean).map(String);

export async function showTier() {
  const status = await fetchStatus();
  byId("tier").hidden = !status?.tier.flag && !status?.tier.tiered_count;
  if (!status) return;
  const { tier, nodes } = status;
  /** @param {"tier_cache_bytes" | "tier_disk_free_bytes"} name */
  const total = (name) => nodes.reduce((sum, node) => sum + (node[name] ?? 0), 0);
  const figures = {
    Place: tier.flag ?? "",
    "Tiered chunks": tier.tiered_count,
    Moving: tier.moving_count,
    ...(tier.flag === "--tier-dir" ? { Free: total("tier_disk_free_bytes") } : { "Sets to delete": tier.retired_count, Cached: total("tier_cache_bytes") }),
  };
  const columns = Object.keys(figures).map((name) => ({ name, type: name === "Place" ? "text" : "bigint" }));
  showTable(byId("tier-figures"), { columns, rows: [Object.values(figures).map(String)] }, "", { Free: size, Cached: size });
  byId("tier-problems").replaceChildren(...problemsOf(status).map((text) => element("p", { class: "bad" }, text)));
}
