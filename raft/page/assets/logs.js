// The logs, one above the other. An index is at the same place in all of them.

import { drawing, h, label, line } from "dom";
import { isCurrent, marksOf } from "record";
import { SECOND, counted, number, time } from "units";

const HEIGHT = 24;
/** Age from which on a log is pointed out as older than the moment that is replayed. */
const OLD = 0.1 * SECOND;
/** The most room for one entry, and the least in which it is drawn by itself, in pixels. */
const CELL = { most: 62, least: 9 };

/** Returns the stretches of one term in a log. `end` is the index behind the last entry. */
function runsOf(stand) {
  const end = marksOf(stand).last + 1;
  return stand.terms.map(([term, first], place) => ({ term, first, end: stand.terms[place + 1]?.[1] ?? end }));
}

/** Returns where the scale changes, and the function from an index to its left edge. */
function scale(logs, width) {
  const newest = Math.max(...logs.flat().map((run) => run.term));
  const ends = logs.flat().flatMap((run) => (run.term < newest ? [run.first, run.end] : run.first));
  const bounds = [...new Set([...ends, Math.max(...logs.flat().map((run) => run.end))])].sort((a, b) => a - b);
  const counts = bounds.slice(1).map((end, place) => end - bounds[place]);
  const roomsAt = (unit) => counts.map((count) => Math.min(CELL.most * count, unit * Math.log2(1 + count)));
  const total = (rooms) => rooms.reduce((sum, room) => sum + room, 0);
  // Long stretches get the room that short ones cannot use.
  let unit = 1;
  for (let round = 0; round < 8; round++) unit *= width / total(roomsAt(unit));
  const rooms = roomsAt(unit);
  const filled = (index, place) => Math.max(0, Math.min(1, (index - bounds[place]) / counts[place]));
  const x = (index) => total(rooms.map((room, place) => room * filled(index, place)));
  return { bounds, x };
}

/** Returns the first index of a log that the leader's contradicts (paper, section 5.3). */
function firstDoomed(runs, leader) {
  if (!leader) return Infinity;
  const right = runsOf(leader.stand).map((run) => (run.term === leader.stand.term ? { ...run, end: Infinity } : run));
  const clashes = runs.flatMap((own) =>
    right
      .filter((run) => run.term !== own.term && own.term < leader.stand.term)
      .filter((run) => run.first < own.end && own.first < run.end)
      .map((run) => Math.max(run.first, own.first)),
  );
  return Math.min(...clashes);
}

/** Returns the number of a node's entries that the leader's log contradicts. */
export const countDoomed = ({ stand }, leader) => Math.max(0, marksOf(stand).last + 1 - firstDoomed(runsOf(stand), leader));

function bar(stand, runs, doomed, x) {
  const { snapshot, committed, last } = marksOf(stand);
  const box = (first, end, attributes) =>
    end > first && h("rect", { x: x(first), width: Math.max(1, x(end) - x(first) - 2), height: HEIGHT, rx: 4, ...attributes });
  const stretch = ({ term, first, end }) => {
    const [room, style] = [x(end) - x(first), `fill: var(--term${term % 6})`];
    if (room / (end - first) < CELL.least) return box(first, end, { style });
    return Array.from({ length: end - first }, (_, more) => box(first + more, first + more + 1, { style }));
  };
  const name = ({ term, first, end }) => {
    const room = x(end) - x(first);
    return room > 20 && label("", [x(first) + 6, 16], room > 60 ? `term ${term}` : term);
  };
  return [
    runs.map(stretch),
    box(committed + 1, last + 1, { class: "open" }),
    box(doomed, last + 1, { class: "doomed" }),
    snapshot > 0 && line("thick", [x(runs[0].first), HEIGHT + 3], [x(snapshot + 1), HEIGHT + 3]),
    runs.map(name),
  ];
}

function row(node, runs, leader, x, width) {
  const { snapshot, applied, committed, durable, last } = marksOf(node.stand);
  const doomed = firstDoomed(runs, leader);
  const follows = leader && isCurrent(leader) && leader !== node;
  const lag = follows && marksOf(leader.frame.stand).last - durable;
  const marks = { "snapshot (underlined)": snapshot || null, applied, committed, "on disk": durable, last };
  const facts = h(
    "p",
    {},
    h("b", {}, `Node ${node.name}`),
    node.isKnown ? node.age > OLD && h("span", {}, `as reported ${time(node.age)} earlier`) : h("span", {}, "as last heard"),
    Object.entries(marks).map(([name, index]) => index !== null && h("span.soft", {}, `${name} ${number(index)}`)),
    lag > 0 && h("span.soft", {}, `${counted(lag, "entry", "entries")} behind the leader`),
    doomed <= last && h("b.bad", {}, `${counted(last + 1 - doomed, "entry", "entries")} will be replaced`),
  );
  const told = runs.map(({ term, first, end }) => `term ${term} from ${first} to ${end - 1}`).join(", ");
  return h("div.log", { "data-role": node.role }, facts, drawing(width, HEIGHT + 4, told, bar(node.stand, runs, doomed, x)));
}

export function logs({ nodes, leaders }, width) {
  const shown = nodes.filter((node) => node.stand);
  const all = shown.map((node) => runsOf(node.stand));
  if (!all.flat().length) return h("p.soft", {}, "No node has reported an entry.");
  const { bounds, x } = scale(all, width);
  let free = 0;
  const ticks = bounds.slice(0, -1).map((index) => {
    const [left, text] = [x(index), number(index)];
    if (left < free || left + 7 * text.length > width) return null;
    free = left + 7 * text.length + 14;
    return [line("soft", [left, 0], [left, 14]), label("soft", [left + 4, 12], text)];
  });
  return [
    shown.map((node, place) => row(node, all[place], leaders[0], x, width)),
    drawing(width, 16, "The indexes at which terms begin", ticks),
  ];
}
