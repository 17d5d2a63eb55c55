// An election as a sequence diagram: a line for each node, and a row for each moment.

import { arrowhead, drawing, h, label, line } from "dom";
import { countUntil } from "record";
import { words } from "rules";
import { clipped, clock, time } from "units";

export const ROW = 22;
const TIMES = 62;
/** Number of moments that are shown outside of elections. */
const RECENT = 14;
/** Number of rows that are seen without scrolling. */
const SEEN = 17;
const LETTER = 6.4;

/** Returns the title and the places of the moments that are shown, at the time or the moment given. */
export function shownAt({ moments, elections }, view, place) {
  const last = place ?? countUntil(moments, view.at) - 1;
  const election = elections.findLast(({ first }) => first <= last);
  const isOver = election && last > election.last && (place !== null || !view.leaders.length);
  if (!election || isOver) {
    const { leader, term } = (view.leaders[0] ?? view.nodes.find(({ isKnown, stand }) => isKnown && stand.leader))?.stand ?? {};
    const isLost = leader && !elections.some((it) => it.term === term);
    const outcome = isLost ? ` Node ${leader} leads term ${term}, but its record of winning is gone.` : leader ? "" : " Nobody has won.";
    const title = `The latest steps.${outcome}`;
    return { title, first: Math.max(0, last + 1 - RECENT, (election?.last ?? -1) + 1), last };
  }
  const steps = election.last + 1 - election.first;
  const more = steps > SEEN ? ` Scroll for all ${steps} steps.` : "";
  return { ...election, title: `Node ${election.winner} won term ${election.term} at ${clock(election.at)}, in ${time(election.took)}.${more}` };
}

function colourOf({ what, detail }) {
  if (["loses", "refuses", "lost-majority", "truncates"].includes(what) || detail.endsWith("-no")) return "bad";
  return what === "commits" || detail === "leader" ? "main bold" : "";
}

function picture(moment, x, y, width) {
  const [from, text] = [[x(moment.node), y], words(moment).label];
  if (moment.what !== "sends") {
    const fits = from[0] + 10 + LETTER * text.length < width;
    const written = label(fits ? "halo" : "halo right", [from[0] + (fits ? 10 : -10), y + 4], text);
    return [h("circle.solid", { cx: from[0], cy: y, r: 4 }), written];
  }
  const targets = moment.all.filter(({ about }) => x(about));
  const ends = [from[0], ...targets.map(({ about }) => x(about))];
  const middle = Math.min((Math.min(...ends) + Math.max(...ends)) / 2, width - (LETTER * text.length) / 2);
  const arrow = ({ about, arrives }) => {
    const [start, end] = [[from[0], y + 6], [x(about), y + 6]];
    return h("g", { class: arrives ? null : "soft" }, line(arrives ? "" : "dashed", start, end), arrowhead(start, end));
  };
  return [label("halo middle", [middle, y], text), targets.map(arrow), h("circle.solid", { cx: from[0], cy: y + 6, r: 2.5 })];
}

export function sequence(moments, { first, last }, place, view, width) {
  const shown = moments.slice(first, last + 1);
  if (!shown.length) return h("p.soft", {}, "There was none in the last ten minutes.");
  const names = [...new Set([...view.nodes.map(({ name }) => name), ...shown.map(({ node }) => node)])];
  const lane = (width - TIMES) / names.length;
  const x = (name) => names.includes(name) && TIMES + lane * (names.indexOf(name) + 0.5);
  const height = ROW * shown.length + 6;
  const title = (name) => clipped(lane > 70 ? `Node ${name}` : name, Math.floor(lane / LETTER));
  const row = (moment, number) =>
    h(
      "g.moment",
      { class: place !== null && first + number > place ? "later" : null },
      label("soft right", [TIMES - 8, ROW * number + 16], time(moment.at - shown[0].at)),
      h("g", { class: colourOf(moment) }, picture(moment, x, ROW * number + 12, width)),
    );
  return [
    h("div.lanes", {}, drawing(width, 22, "The nodes", names.map((name) => label("bold middle", [x(name), 14], title(name))))),
    drawing(
      width,
      height,
      shown.map((moment) => words(moment).sentence).join(" "),
      place !== null && h("rect.current", { y: ROW * (place - first) + 1, width, height: ROW, rx: 5 }),
      names.map((name) => line("faint", [x(name), 0], [x(name), height])),
      shown.map(row),
    ),
  ];
}
