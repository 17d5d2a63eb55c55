// The nodes in a ring, each as it sees itself, with the links between them.

import { arrowhead, cross, drawing, h, label, line } from "dom";
import { direction } from "links";
import { SECOND, clipped, time } from "units";

const HEIGHT = 400;
/** Number of nodes from which on sound links between followers would hide the others. */
const MANY = 6;
/** Shorter time-outs pass too quickly to be watched. */
const VISIBLE_TIMER = 2 * SECOND;

/** Returns the point at this distance from `from` towards `to`. */
function along(from, to, distance) {
  const share = distance / Math.hypot(to[0] - from[0], to[1] - from[1]);
  return from.map((value, axis) => value + share * (to[axis] - value));
}

function link(one, other, at, isCrowded) {
  const [there, back] = [direction(one, other), direction(other, one)];
  const silent = [there, back].filter((state) => state === "silent").length;
  const state = [there, back].includes("unknown") ? "unknown" : ["sound", "one-way", "cut"][silent];
  const isLed = [one.role, other.role].includes("leader");
  if (isCrowded && !isLed && (state === "sound" || state === "unknown")) return null;
  const [from, to] = there === "heard" ? [at(one), at(other)] : [at(other), at(one)];
  const middle = from.map((value, axis) => (value + to[axis]) / 2);
  const badge = h("circle.badge", { cx: middle[0], cy: middle[1], r: 11 });
  const [colour, ...parts] = {
    sound: [isLed ? "main" : "faint", line("thick", from, to)],
    unknown: ["faint", line("dashed thick", from, to)],
    cut: ["bad", line("dashed", from, to), badge, cross(middle)],
    "one-way": ["warn", line("thick", from, to), badge, arrowhead(from, along(middle, to, 5.5))],
  }[state];
  const title = h("title", {}, `${one.name} to ${other.name}: ${there}; back: ${back}`);
  return h("g.link", { class: colour, "data-state": state }, title, parts);
}

function remarks(node, view) {
  if (!node.isRecorded) return ["unknown", "not recorded"];
  if (view.isDisconnected) return ["unknown"];
  if (!node.isKnown) return ["unknown", node.heard ? `for ${time(view.at - node.heard)}` : "never heard"];
  const { term, vote, leader, forgetful } = node.stand;
  const isLearner = view.members.some(({ name, voter }) => name === node.name && !voter);
  const lags = view.nodes.filter((it) => it.isKnown).map((it) => it.frame.standbys?.[node.name]);
  const lag = lags.find((ms) => typeof ms === "number"); // only the leader knows it
  const learner = lags.some((ms) => ms !== undefined) ? "standby" : "learner";
  const role = node.isWitness ? "witness" : isLearner && node.role === "follower" ? learner : node.role;
  const other = (name) => (name === node.name ? "itself" : clipped(name, 8));
  const behind = lag !== undefined && `${(lag / 1000).toFixed(1)} s behind`;
  const tie = leader && leader !== node.name ? `follows ${other(leader)}` : vote && `voted for ${other(vote)}`;
  return [role, `term ${term}`, forgetful ? "has no vote yet" : node.frame.full ? "disk is full" : behind || tie];
}

function timer({ isKnown, frame }, radius) {
  if (!isKnown || !(frame.timer?.[1] >= VISIBLE_TIMER)) return null;
  const share = Math.min(1, frame.timer[0] / (1.5 * frame.timer[1]));
  const style = `stroke-dasharray: ${share} 1`;
  return h("circle.timer", { r: radius + 5, pathLength: 1, style, transform: "rotate(-90)" });
}

function circle(node, view, [x, y], radius) {
  const lines = remarks(node, view).filter(Boolean);
  const top = y < HEIGHT / 2 - 1 ? -radius - 12 - 14 * (lines.length - 1) : radius + 20;
  const name = clipped(node.name, 7);
  return h(
    "g.node",
    { "data-name": node.name, "data-role": node.isKnown && node.isWitness ? "witness" : node.role, transform: `translate(${x} ${y})` },
    h("title", {}, `Node ${node.name}`),
    h("circle", { r: radius }),
    node.role === "leader" ? h("circle.outer", { r: radius + 5 }) : timer(node, radius),
    h("text.name.middle", { y: 5, style: name.length > 3 ? "font-size: 10px" : null }, name),
    lines.map((text, row) => label(`middle halo ${row ? "soft" : "bold"}`, [0, top + 14 * row], text)),
  );
}

/** The messages of the step at which the page stands. */
function messages(moment, view, at, radius) {
  const named = (name) => view.nodes.find((node) => node.name === name);
  if (moment?.what !== "sends" || !named(moment.node)) return null;
  return moment.all.map(({ about, arrives }) => {
    if (!named(about)) return null;
    const [one, other] = [at(named(moment.node)), at(named(about))];
    const [from, to] = [along(one, other, radius + 6), along(other, one, radius + 6)];
    return h("g", {}, line(arrives ? "thick" : "thick dashed", from, to), arrowhead(from, to));
  });
}

export function ring(view, width, moment) {
  const { nodes } = view;
  const isCrowded = nodes.length >= MANY;
  const radius = isCrowded ? 21 : 28;
  const turns = nodes.map((_, place) => (2 * Math.PI * place) / nodes.length);
  const lowest = Math.max(0.5, ...turns.map((turn) => -Math.cos(turn)));
  const down = (HEIGHT - 2 * (radius + 54)) / (1 + lowest);
  const across = Math.min(width / 2 - 44, 1.45 * down);
  const at = (node) => {
    const turn = turns[nodes.indexOf(node)];
    const y = nodes.length === 1 ? HEIGHT / 2 : radius + 54 + down * (1 - Math.cos(turn));
    return [width / 2 + across * Math.sin(turn), y];
  };
  return drawing(
    width,
    HEIGHT,
    nodes.map((node) => `Node ${node.name}: ${remarks(node, view).filter(Boolean).join(", ")}.`).join(" "),
    nodes.map((one, place) => nodes.slice(place + 1).map((other) => link(one, other, at, isCrowded))),
    messages(moment, view, at, radius),
    nodes.map((node) => circle(node, view, at(node), radius)),
  );
}
