// A row for each node: its state, its log and its buttons. Below them, the clients' requests.

import { byId, h, show } from "dom";

/** The golden angle, which keeps the colours of all nearby terms apart. */
const HUE_STEP = 137.5;

const EFFECTS = {
  Timeout: "Let time pass until this node's timer fires",
  Sync: "Finish the writes to this node's disk",
  Partition: "Move this node behind a partition, where it reaches only others that are there",
  Settle: "Deliver messages and sync disks until nothing is left to do",
};

/** `subject` tells a screen reader what the buttons act on. */
export function buttons(moves, subject) {
  const button = ({ label, command, obstacle }) =>
    h("button", {
      "data-command": command,
      "data-label": label,
      "aria-label": subject && `${label} ${subject}`,
      "aria-disabled": Boolean(obstacle),
      title: obstacle ? `Not now: ${obstacle}` : EFFECTS[label],
    }, label);
  return h("div.buttons", {}, moves.map(button));
}

const ballot = ({ term, vote }) => `term ${term}, ${vote ? `voted n${vote}` : "no vote"}`;

function status({ id, role, memory, disk, timer, apart }) {
  const due = timer ? `in ${timer} ms` : "is due";
  return h("div.status", {},
    h("p", {}, h("b", {}, `n${id} `), h("span.role", {}, role), apart && h("span.bad", {}, " apart")),
    h("p", {}, ballot(memory)),
    ballot(disk) === ballot(memory)
      ? h("p.soft", {}, timer === null ? "no timer" : `${role === "leader" ? "heartbeat" : "timeout"} ${due}`)
      : h("p.warn", {}, `disk: ${ballot(disk)}`));
}

function entry(node, index, found) {
  if (!found) return h("li", { "aria-hidden": true });
  const { term, label, durable } = found;
  const isCommitted = index <= node.commit;
  const words = `Entry ${index} of term ${term} ${label}, ${durable ? "on disk" : "in memory"}${isCommitted ? ", committed" : ""}`;
  const classes = [durable && "durable", isCommitted && "committed"].filter(Boolean).join(" ");
  return h("li.entry", { class: classes, style: `--hue: ${term * HUE_STEP}`, title: words, "aria-label": words },
    h("b", {}, term), h("small", {}, label));
}

function row(view, node) {
  const notes = [
    node.last > 0 && node.last < view.indexes[0] && h("span", {}, `The log ends at index ${node.last}. `),
    node.members && h("span", {}, `${node.members} `),
    node.held.length > 0 && h("span.warn", {}, `Waits for the disk: ${[...new Set(node.held)].join(", ")}`),
  ];
  return h("div.row", { "data-role": node.role, role: "group", "aria-label": `n${node.id}` },
    status(node),
    h("div", {}, h("ol.entries", {}, view.indexes.map((index, place) => entry(node, index, node.log[place]))), h("p.note", {}, notes)),
    buttons(node.moves, `n${node.id}`));
}

export function showNodes(view) {
  const indexes = h("ol.entries", {}, view.indexes.map((index) => h("li", {}, index)));
  show(byId("nodes"), h("div.row.indexes.soft", { "aria-hidden": true }, h("p", {}, "index"), indexes), view.nodes.map((node) => row(view, node)));
  show(byId("requests"), view.requests.map(({ text, outcome }) => h("li", { "data-outcome": outcome }, `${text}: `, h("b", {}, outcome))));
}
