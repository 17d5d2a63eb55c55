// How much of each limited thing is in use.

import { gauge, h } from "dom";
import { bytes, capital, number } from "units";

/** Share of a limit from which on it is pointed out. */
const NEAR = 0.8;
/** Reaching these is part of the usual work. */
const HARMLESS = ["log_since_snapshot", "log_in_memory", "snapshots"];

export function limits({ nodes }) {
  const fullest = new Map();
  for (const node of nodes.filter(({ isKnown }) => isKnown)) {
    for (const [name, used, limit, unit] of node.frame.limits) {
      const share = used / limit;
      if (!(fullest.get(name)?.share >= share)) fullest.set(name, { used, limit, unit, share, node: node.name });
    }
  }
  if (!fullest.size) return h("p.soft", {}, "No node has reported any.");
  return [...fullest]
    .sort(([one], [other]) => (other === "data") - (one === "data"))
    .map(([name, { used, limit, unit, share, node }]) => {
      const amount = unit === "bytes" ? bytes : number;
      const isNear = share >= NEAR && !HARMLESS.includes(name);
      const value = `${amount(used)} of ${amount(limit)}${isNear ? `, at node ${node}` : ""}`;
      return gauge(`${isNear ? "▲ " : ""}${capital(name.replaceAll("_", " "))}`, value, share, isNear ? "bad" : "main");
    });
}
