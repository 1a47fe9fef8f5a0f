// What EXPLAIN (FORMAT JSON) says, as a tree of boxes.

import { element } from "./elements.js";

const LEFT_OUT = ["Node Type", "Custom Plan Provider", "Parent Relationship", "Startup Cost", "Total Cost", "Plan Width", "Plan Rows", "Plans"];

/** @type {(node: Record<string, any>) => HTMLElement} */
function operator(node) {
  const details = Object.entries(node)
    .filter(([name]) => !LEFT_OUT.includes(name))
    .map(([name, value]) => element("small", {}, `${name}: ${name === "Chunks" ? value.length : [value].flat().join(", ")}`));
  return element(
    "li",
    "Data node" in node ? { class: "remote" } : {},
    element("div", {}, element("b", {}, node["Custom Plan Provider"] ?? node["Node Type"]), ...details),
    ...(node.Plans ? [element("ul", {}, ...node.Plans.map(operator))] : []),
  );
}

/**
 * The children of a figure.
 * @param {import("./server.js").Rows} result
 */
export function plan({ rows }) {
  const [{ Plan: top }] = JSON.parse(rows.join("\n"));
  return [
    element("div", { class: "plan", tabindex: 0 }, element("ul", {}, operator(top))),
    element("figcaption", {}, "The plan as it would run now. Rows flow upwards; blue boxes run on a data node."),
  ];
}
