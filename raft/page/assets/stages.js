// Where the time of requests went lately: a histogram for each stage at each node.

import { h } from "dom";
import { countUntil } from "record";
import { SECOND, time } from "units";

const STAGES = { queue: "Queue", sync: "Disk sync", replication: "Replication", apply: "Apply" };
const SPAN = 10 * SECOND;
/** Bucket n ends at 2 ** n microseconds. These are the first and last drawn, and the first slow one. */
const [FIRST, LAST, SLOW] = [4, 20, 16];

const total = (numbers) => numbers.reduce((all, each) => all + each, 0);

function cell(measured) {
  const bars = Array(LAST - FIRST + 1).fill(0);
  for (const { counts } of measured) {
    counts.forEach((count, power) => (bars[Math.max(FIRST, Math.min(LAST, power)) - FIRST] += count));
  }
  if (!total(bars)) return h("td.soft", {}, "–");
  const bar = (count, place) =>
    h("i", { class: FIRST + place < SLOW ? "main" : "warn", style: `height: ${count && 8 + (92 * count) / Math.max(...bars)}%` });
  const mean = total(measured.map(({ sum }) => sum)) / total(bars);
  const bound = 2 ** (Math.max(...measured.map(({ counts }) => counts.length)) - 1);
  return h("td", {}, h("div.histogram", {}, bars.map(bar)), h("b", {}, time(mean)), " ", h("span.soft", {}, `≤ ${time(bound)}`));
}

export function stages(record, { nodes, at }) {
  const row = ({ name }) => {
    const { frames } = record.nodes.get(name);
    const recent = frames.slice(countUntil(frames, at - SPAN), countUntil(frames, at));
    const cells = Object.keys(STAGES).map((stage) => cell(recent.flatMap((frame) => frame.stages?.[stage] ?? [])));
    return h("tr", {}, h("th", { scope: "row" }, name), cells);
  };
  const head = ["Node", ...Object.values(STAGES)].map((name) => h("th", { scope: "col" }, name));
  return h("table", {}, h("tbody", {}, h("tr", {}, head), nodes.map(row)));
}
