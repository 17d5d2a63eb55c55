// The headline: the verdict of `raft status`, as the page's server has recorded it.

import { h } from "dom";
import { capital, clock, nodes } from "units";

const COLOURS = { healthy: "good", degraded: "warn", unavailable: "bad", unknown: "soft" };
const SIGNS = { good: "●", warn: "▲", bad: "■", soft: "○" };

const sentence = (text) => `${capital(text)}.`;

/** Returns a colour, the verdict, and further sentences. */
function headline(record, view) {
  if (view.isDisconnected) return ["soft", "Unknown.", "This page is disconnected."];
  const status = record.verdictAt("status", view);
  const silent = view.nodes.filter((node) => node.isRecorded && !node.isKnown).map(({ name }) => name);
  if (silent.length && silent.length === view.nodes.length) return ["soft", "Unknown.", "No node answers this page."];
  if (!status) return ["soft", "No verdict was recorded for this time."];
  if (!status.isCurrent) return ["soft", "No verdict for this moment.", `At ${clock(status.began)} it was: ${status.summary}.`];
  // The leader counts a node for an election timeout after its last message, but the page knows sooner.
  const colour = silent.length && status.severity === "healthy" ? "warn" : COLOURS[status.severity];
  const absence = silent.length ? [`${nodes(silent)} ${silent.length > 1 ? "do" : "does"} not answer this page`] : [];
  return [colour, ...[status.summary, ...status.details, ...absence].map(sentence)];
}

export function health(record, view) {
  const [colour, verdict, ...more] = headline(record, view);
  return [h("b", { class: colour }, h("span", { "aria-hidden": true }, `${SIGNS[colour]} `), verdict), " ", h("small", {}, more.join(" "))];
}
