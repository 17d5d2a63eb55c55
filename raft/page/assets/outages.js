// When writes did not work, according to the nodes' own records.

import { h } from "dom";
import { SECOND, clock, counted, number } from "units";

/** Shorter outages are ordinary elections, which the nodes' frames are too far apart to measure. */
const SHORTEST = 2 * SECOND;
const MOST_SHOWN = 3;

/** The verdict that follows from what the nodes of a view have recorded, with the nodes that it is from. */
export function recordedVerdict({ nodes, leaders: [leader] }) {
  const known = nodes.filter((node) => node.isKnown && node.verdict);
  const term = Math.max(...known.map(({ stand }) => stand.term));
  // A node that is cut off knows no leader, although the others may have one.
  const informed = leader?.stand.term === term ? leader : known.filter(({ stand }) => stand.term === term).find(({ stand }) => stand.leader);
  const sources = informed ? [informed] : known.toSorted((one, other) => other.stand.term - one.stand.term);
  return sources[0]?.verdict && { ...sources[0].verdict, term, sources: sources.map(({ name }) => name) };
}

/** Returns the periods in which writes did not work, oldest first. One that lasts has no end. */
function find(record, end) {
  const all = [];
  let open = null;
  for (let at = Math.ceil(record.begin / SECOND) * SECOND; at <= end; at += SECOND) {
    const view = record.viewAt(at);
    const verdict = recordedVerdict(view);
    // Before its first term, a cluster is only starting.
    const isRefusing = verdict?.severity === "unavailable" && verdict.term > 0;
    const isBlank = !verdict && view.nodes.every(({ isRecorded }) => isRecorded);
    if ((isRefusing || isBlank) && !open) all.push((open = { from: at, to: null }));
    if (isRefusing) open.isReported = true;
    else if (verdict && open) [open.to, open] = [at, null];
  }
  // Nodes that are only out of this page's reach fill the blank in when they are back.
  return all.filter(({ from, to, isReported }) => (to || isReported) && (to ?? end) - from >= SHORTEST);
}

let cached = {};

/** A button for each of the latest outages, which goes back to it. */
export function outages(record) {
  const end = Math.floor(record.end / SECOND) * SECOND;
  if (cached.end !== end) cached = { end, all: find(record, end) };
  const button = ({ from, to }) =>
    h("button", { "data-time": from + SECOND }, to ? `${clock(from)} to ${clock(to)} (${number((to - from) / SECOND)} s)` : `since ${clock(from)}`);
  const earlier = cached.all.length - MOST_SHOWN;
  if (!cached.all.length) return h("span.soft", {}, record.end > 0 && `No outage is recorded since ${clock(record.begin)}.`);
  return [
    h("b.bad", {}, "Writes were down:"),
    cached.all.slice(-MOST_SHOWN).map(button),
    earlier > 0 && h("span.soft", {}, `and ${counted(earlier, "time")} before`),
  ];
}
