// Who hears whom. Only the node that should hear can say so.

import { h } from "dom";
import { SILENCE, isCurrent, linkOf } from "record";
import { time } from "units";

/** From this level on, each node tells each other one of its health once a second. */
const LEVEL_OF_REPORTS = 10;

/** Returns whether a link is known to be down before its silence has lasted long enough to show that. */
function isFreshlyCut(from, to) {
  const { heard } = linkOf(to, from.name);
  if (from.isKnown && linkOf(from, to.name).failure && heard > 2 * to.frame.heartbeat) return true;
  // In a replay, a later frame shows that nothing more arrived. Only a leader's links are never idle.
  const isLed = [from, to].some(({ frame }) => frame?.stand.role === "leader");
  return isLed && to.later?.kind === "frame" && linkOf({ frame: to.later }, from.name).heard > to.later.at - to.at;
}

/** Returns `heard`, `silent` or `unknown` for the direction from one node to another. */
export function direction(from, to) {
  if (!to.isKnown) return "unknown";
  if (isFreshlyCut(from, to)) return "silent";
  const step = to.since.findLast(({ what, about }) => about === from.name && ["gets", "loses"].includes(what));
  if (step) return step.what === "gets" ? "heard" : "silent";
  if (linkOf(to, from.name).heard < SILENCE) return "heard";
  const isDue = to.frame.level >= LEVEL_OF_REPORTS || [from.role, to.role].includes("leader");
  return isDue ? "silent" : "unknown";
}

function cell(from, to) {
  if (from === to) return h("td.faint", {}, "·");
  const state = direction(from, to);
  const trip = to.role === "leader" && isCurrent(to) && linkOf(to, from.name).trip;
  const text = { heard: trip ? time(trip) : "✓", silent: "✕", unknown: "?" }[state];
  return h("td", { "data-state": state, "data-link": `${from.name}>${to.name}`, title: state }, text);
}

function program({ application, version }) {
  return application ? `${application.name} version ${application.version} on raft ${version}` : `version ${version}`;
}

export function links({ nodes }) {
  const known = nodes.filter((node) => node.isKnown);
  // Why a node is not reached matters only if it runs.
  const runs = (name) => known.some((node) => node.name === name);
  const failures = known.flatMap((node) =>
    node.frame.links.map(({ name, failure }) => failure && runs(name) && `Node ${node.name} cannot reach ${name}: ${failure}.`),
  );
  const versions = new Set(known.map(({ frame }) => `${program(frame)} at level ${frame.level}`));
  const notes = [
    "✓ heard, ✕ silent, ? unknown. The leader has the round trip of its heartbeats.",
    ...failures,
    versions.size > 0 && `The nodes run ${[...versions].join(" and ")}.`,
  ];
  const head = h("tr", {}, h("th", {}, "from"), nodes.map(({ name }) => h("th", { scope: "col" }, name)));
  const row = (to) => h("tr", {}, h("th", { scope: "row" }, `at ${to.name}`), nodes.map((from) => cell(from, to)));
  return [
    h("table", {}, h("tbody", {}, head, nodes.map(row))),
    h("ul.notes", {}, notes.filter(Boolean).map((note) => h("li", {}, note))),
  ];
}
