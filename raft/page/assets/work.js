// What the leader is busy with: snapshots that it sends, nodes that catch up, a change of the
// voters, and one of its writes.

import { gauge, h } from "dom";
import { isCurrent, marksOf } from "record";
import { bytes, nodes, number, time } from "units";

/** Number of entries by which a follower may be behind in the usual course of things. */
const USUAL_LAG = 1000;

function catchingUp({ links, stand, members }, view) {
  const { last } = marksOf(stand);
  return links.map(({ name, snapshot, matched = 0 }) => {
    if (snapshot) return gauge(`Node ${name} gets a snapshot`, snapshot.map(bytes).join(" of "), snapshot[0] / snapshot[1]);
    const joins = members.some((member) => member.name === name && member.change === "joins");
    const node = view.nodes.find((it) => it.name === name);
    // A new leader knows nothing of a node that has not answered it.
    const stored = node?.stand ? marksOf(node.stand).durable : matched;
    const value = `${number(stored)} of ${number(last)} entries`;
    const title = `Node ${name} ${node?.isKnown ? "catches up" : "is behind"}`;
    return (joins || (node?.stand && last - stored > USUAL_LAG)) && gauge(title, value, stored / last);
  });
}

function change({ members }) {
  if (!members.some((member) => member.change)) return null;
  const named = (isOne) => nodes(members.filter(isOne).map(({ name }) => name));
  const next = named((member) => (member.voter ? !member.change : member.change));
  return h("p", {}, `The voters change from ${named(({ voter }) => voter)} to ${next}. The change needs a majority of each.`);
}

function write({ write: trail }) {
  if (!trail) return null;
  const stages = trail.synced.map(([name, took]) => [`On the disk of node ${name}`, took, "soft"]);
  if (trail.committed !== null) stages.push(["Committed, since a majority has it", trail.committed, "main"]);
  const longest = Math.max(...stages.map(([, took]) => took));
  return [
    h("p", {}, h("b", {}, `One write: entry ${number(trail.index)}. `), "Times since the leader has appended it:"),
    stages.sort((one, other) => one[1] - other[1]).map(([name, took, colour]) => gauge(name, time(took), took / longest, colour)),
  ];
}

export function work(view) {
  const [leader] = view.leaders;
  if (!leader || !isCurrent(leader)) return h("p.soft", {}, "No leader has reported any.");
  const tasks = [...catchingUp(leader.frame, view), change(leader.frame)].filter(Boolean);
  return [tasks.length ? tasks : h("p.soft", {}, "No node is catching up, and no membership change is in progress."), write(leader.frame)];
}
