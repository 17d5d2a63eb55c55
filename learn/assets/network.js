// The nodes in a ring with the messages between them, and the same messages as a list.

import { arrowhead, byId, h, label, line, show } from "dom";
import { buttons } from "nodes";

const [CENTRE, RADIUS, NODE] = [[190, 170], 116, 23];
const LONGEST_TIMER = 450;
/** More messages on one link would cover each other. The list has all. */
const MOST_ON_A_LINK = 3;

function place(view, id) {
  const count = view.nodes.length;
  const angle = (2 * Math.PI * (id - 1)) / count;
  const [radius, down] = count === 3 ? [RADIUS * 1.18, 22] : [RADIUS, 0];
  return [CENTRE[0] + 1.15 * radius * Math.sin(angle), CENTRE[1] + down - radius * Math.cos(angle)];
}

/** Returns the point at a distance from one node towards another, and aside to the right. */
function along(view, from, to, distance, aside) {
  const [[x, y], end] = [place(view, from), place(view, to)];
  const angle = Math.atan2(end[1] - y, end[0] - x);
  const [cos, sin] = [Math.cos(angle), Math.sin(angle)];
  return [x + distance * cos - aside * sin, y + distance * sin + aside * cos];
}

function link(view, a, b) {
  const classes = a.apart === b.apart ? "faint thick" : "bad dashed severed";
  return line(classes, place(view, a.id), place(view, b.id));
}

function arrival(view, [from, to]) {
  const [start, end] = [along(view, from, to, NODE + 8, 5), along(view, to, from, NODE + 8, -5)];
  return h("g.main.arrival", {}, line("", start, end), arrowhead(start, end));
}

function node(view, { id, role, memory, timer, apart }) {
  const [x, y] = place(view, id);
  const left = role === "leader" || timer === null ? 0 : Math.min(1, timer / LONGEST_TIMER);
  const arc = { r: NODE + 5, pathLength: 1, "stroke-dasharray": `${left} 1`, transform: "rotate(-90)" };
  const caption = y < CENTRE[1] ? -NODE - 26 : NODE + 20;
  const outwards = y < CENTRE[1] ? (x - CENTRE[0]) / 5 : 0; // clear of the messages to and from n1
  return h("g.node.middle", { "data-role": role, transform: `translate(${x} ${y})` },
    h("circle", { r: NODE }),
    h("circle.timer", arc),
    label("name", [0, 6], `n${id}`),
    label("bold halo", [outwards, caption], role),
    label("soft halo", [outwards, caption + 14], `term ${memory.term}${apart ? ", apart" : ""}`));
}

/** Returns letters like `RV` for a RequestVote, and `RV✓` for a reply that grants it. */
function badge({ kind, agrees }) {
  const request = kind.replace("Reply", "");
  const letters = request === "Heartbeat" ? "HB" : request.match(/[A-Z]/g).join("");
  return { letters, text: letters + { true: "✓", false: "✗", null: "" }[agrees] };
}

function packets(view) {
  return view.messages.map((message, index) => {
    const { from, to, moves, delay } = message;
    const onLink = (other) => other.from === from && other.to === to;
    const [before, count] = [view.messages.slice(0, index).filter(onLink).length, view.messages.filter(onLink).length];
    if (before >= MOST_ON_A_LINK) return null;
    const [x, y] = along(view, from, to, NODE + 26 + 27 * (Math.min(count, MOST_ON_A_LINK) - 1 - before), 11);
    const { letters, text } = badge(message);
    const attributes = {
      class: delay === null ? null : "later",
      "data-kind": letters,
      "data-from": from,
      "data-key": `${from} ${to} ${message.kind} ${message.fields}`,
      "data-command": moves[0]?.command,
      style: `translate: ${x}px ${y}px`,
    };
    return h("g.packet.middle", attributes,
      h("title", {}, `${message.kind} ${message.fields}`),
      h("rect", { x: -16, y: -9, width: 32, height: 18, rx: 9 }),
      label("bold", [0, 4], text));
  });
}

function row(message) {
  const { from, to, kind, fields, delay, moves } = message;
  const { letters, text } = badge(message);
  return h("li", {},
    h("span.packet", { "data-kind": letters, "aria-hidden": true }, text),
    h("p", {}, h("b", {}, `n${from} → n${to} `), kind, h("code.soft", {}, fields)),
    delay === null ? buttons(moves, `${kind} from n${from} to n${to}`) : h("p.soft", {}, `delayed for ${delay} ms more`));
}

/** Lets arrived messages fly to their receivers, and then new ones leave their senders. */
function animate(view, before, duration) {
  const at = (id) => place(view, id).map((it) => `${it}px`).join(" ");
  const now = [...byId("ring").querySelectorAll(".packet")];
  const isIn = (packets, packet) => packets.some((other) => other.dataset.key === packet.dataset.key);
  const gone = before.filter((packet) => !isIn(now, packet));
  for (const ghost of gone) {
    const [from, to] = ghost.dataset.key.split(" ").map(Number);
    const hasArrived = view.arrivals.some((pair) => pair[0] === from && pair[1] === to);
    ghost.classList.add("ghost");
    byId("ring").append(ghost);
    ghost.animate(hasArrived ? { translate: at(to) } : { opacity: 0 }, { duration, easing: "ease-in" }).onfinish = () => ghost.remove();
  }
  const timing = { duration, delay: gone.length ? duration : 0, easing: "ease-out", fill: "backwards" };
  for (const packet of now.filter((it) => !isIn(before, it))) {
    packet.animate({ translate: at(Number(packet.dataset.from)), opacity: 0, offset: 0 }, timing);
  }
}

/** `duration` is how long the messages may take to move, in ms. */
export function showNetwork(view, duration) {
  const ring = byId("ring");
  const before = [...ring.querySelectorAll(".packet:not(.ghost)")].map((packet) => packet.cloneNode(true));
  ring.getAnimations({ subtree: true }).forEach((animation) => animation.cancel());
  const pairs = view.nodes.flatMap((a) => view.nodes.filter((b) => a.id < b.id).map((b) => link(view, a, b)));
  const arrivals = [...new Map(view.arrivals.map((pair) => [String(pair), pair])).values()];
  show(ring,
    h("g", {}, pairs),
    h("g", {}, arrivals.map((pair) => arrival(view, pair))),
    h("g", {}, view.nodes.map((each) => node(view, each))),
    h("g", {}, packets(view)));
  if (duration && !matchMedia("(prefers-reduced-motion)").matches) animate(view, before, duration);
  show(byId("clock"), `at ${view.now} ms`);
  show(byId("moves"), buttons(view.moves).children);
  show(byId("messages"), view.messages.length ? view.messages.map(row) : h("li.soft", {}, "No messages.", arrivals.length > 0 && " The arrows show what has just arrived."));
}
