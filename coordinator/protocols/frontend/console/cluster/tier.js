// The tier, as `seriatim_status()` has it. Only a role that may call that function sees it.

import { byId } from "../elements.js";
import { showTable } from "../table.js";
import { size } from "../values.js";

/** @param {import("./status.js").Status | null} status */
export function showTier(status) {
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
}
