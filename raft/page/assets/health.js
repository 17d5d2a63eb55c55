// The headline: the verdict of `raft status`, as the page's server or, failing that, the nodes have recorded it.

import { h } from "dom";
import { recordedVerdict } from "outages";
import { capital, nodes } from "units";

const COLOURS = { healthy: "good", degraded: "warn", unavailable: "bad", unknown: "soft" };
const SIGNS = { good: "●", warn: "▲", bad: "■", soft: "○" };

const sentence = (text) => `${capital(text)}.`;

/** Returns a colour, the verdict, and further sentences. */
function headline(record, view) {
  if (view.isDisconnected) return ["soft", "Unknown.", "This page is disconnected."];
  const silent = view.nodes.filter((node) => node.isRecorded && !node.isKnown).map(({ name }) => name);
  if (silent.length && silent.length === view.nodes.length) return ["soft", "Unknown.", "No node answers this page."];
  const asked = record.verdictAt("status", view);
  const status = asked?.isCurrent ? asked : recordedVerdict(view);
  if (!status) return ["soft", "No verdict was recorded for this time."];
  // The leader counts a node for an election timeout after its last message, but the page knows sooner.
  const colour = silent.length && status.severity === "healthy" ? "warn" : COLOURS[status.severity];
  const isPast = view.at < record.end;
  const absent = isPast ? "recorded nothing at this time" : `${silent.length > 1 ? "do" : "does"} not answer this page`;
  const absence = silent.length ? [`${nodes(silent)} ${absent}`] : [];
  const source = isPast && status.sources ? [`this is from the record of ${nodes(status.sources)}`] : [];
  return [colour, ...[status.summary, ...status.details, ...absence, ...source].map(sentence)];
}

export function health(record, view) {
  const [colour, verdict, ...more] = headline(record, view);
  return [h("b", { class: colour }, h("span", { "aria-hidden": true }, `${SIGNS[colour]} `), verdict), " ", h("small", {}, more.join(" "))];
}
