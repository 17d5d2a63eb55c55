// The rate of requests and how long they took, as the nodes have measured them, on the time of the
// elections.

import { cross, drawing, h, label, line } from "dom";
import { countUntil } from "record";
import { SECOND, clock, number, time } from "units";

const LEFT = 52;
const RATE = { top: 22, height: 56 };
const WAIT = { top: 112, height: 96 };
/** The powers of ten of the shortest and the longest time on the axis. */
const POWERS = [2, 6];
const SPANS = [60, 120, 300, 600].map((seconds) => seconds * SECOND);
const POINTS = 60;
/** The least time on the axis. */
const SHORTEST = 15 * SECOND;

/** Sums up the frames of all nodes between two times. */
function between(record, from, to) {
  const [counts, sum] = [[], { at: to, rate: 0, failed: 0, longest: 0 }];
  for (const { frames } of record.nodes.values()) {
    const felt = frames.slice(countUntil(frames, from), countUntil(frames, to)).flatMap((frame) => frame.felt ?? []);
    const span = Math.max(SECOND, felt.reduce((all, each) => all + each.span, 0));
    for (const each of felt) {
      counts.push(...each.counts);
      sum.rate += (each.counts.reduce((all, [, count]) => all + count, 0) * SECOND) / span;
      sum.failed += each.failed;
      sum.longest = Math.max(sum.longest, each.longest);
    }
  }
  counts.sort((one, other) => one[0] - other[0]);
  const quantile = (share) => {
    let left = share * counts.reduce((all, [, count]) => all + count, 0);
    return Math.min(sum.longest, counts.find(([, count]) => (left -= count) <= 0)?.[0] ?? 0);
  };
  return { ...sum, median: quantile(0.5), p99: quantile(0.99) };
}

function chart(points, elections, [from, to], width) {
  const x = (at) => LEFT + ((width - LEFT) * (at - from)) / (to - from);
  const most = Math.max(1, ...points.map(({ rate }) => rate));
  const ofRate = (rate) => RATE.top + RATE.height * (1 - rate / most);
  const share = (micros) => (Math.log10(micros) - POWERS[0]) / (POWERS[1] - POWERS[0]);
  const ofWait = (micros) => WAIT.top + WAIT.height * (1 - Math.max(0, Math.min(1, share(micros))));
  const rates = points.map(({ at, rate }) => `${x(at)} ${ofRate(rate)}`).join("L");
  const waits = (name, classes) => {
    const parts = points.map((it, place) => (it.rate ? `${points[place - 1]?.rate ? "L" : "M"}${x(it.at)} ${ofWait(it[name])}` : ""));
    return h("path", { class: classes, d: parts.join("") });
  };
  const level = (y, text) => [line("faint", [LEFT, y], [width, y]), label("soft right", [LEFT - 6, y + 4], text)];
  const upright = (left, { top, height }) => line("warn", [left, top], [left, top + height]);
  const bottom = WAIT.top + WAIT.height;
  return drawing(
    width,
    bottom + 20,
    "Request rate and latency",
    label("soft", [0, 12], "Requests per second"),
    level(ofRate(most), number(most)),
    level(ofRate(0), "0"),
    h("path.solid.area.main", { d: `M${x(points[0].at)} ${ofRate(0)}L${rates}V${ofRate(0)}` }),
    h("path.thick.main", { d: `M${rates}` }),
    label("soft", [0, WAIT.top - 12], "— median  ┄ p99  • longest  ✕ errors  │ election"),
    ["0.1 ms", "1 ms", "10 ms", "0.1 s", "1 s"].map((text, more) => level(ofWait(10 ** (POWERS[0] + more)), text)),
    elections.filter(({ at }) => at > from && at <= to).map(({ at }) => [RATE, WAIT].map((part) => upright(x(at), part))),
    waits("median", "main thick"),
    waits("p99", "main dashed"),
    points.map(({ at, rate, longest }) => rate > 0 && h("circle.solid.soft", { cx: x(at), cy: ofWait(longest), r: 1.8 })),
    points.map(({ at, failed }) => failed > 0 && h("g.bad", {}, cross([x(at), bottom]))),
    label("soft", [LEFT, bottom + 18], clock(from)),
    label("soft right", [width, bottom + 18], clock(to)),
  );
}

export function clients(record, elections, at, width) {
  const span = SPANS.find((each) => each >= at - record.begin) ?? SPANS.at(-1);
  const step = span / POINTS;
  // Nodes add their frames in the middle of a second. A past moment is shown with its own second.
  const second = Math.floor(Math.min(at + 2 * SECOND, record.end + 0.2 * SECOND) / SECOND) * SECOND;
  const end = Math.floor(second / step) * step;
  const ends = Array.from({ length: POINTS }, (_, place) => end - step * (POINTS - 1 - place));
  const points = ends.filter((to) => to > record.begin).map((to) => between(record, to - step, to));
  if (!points.some(({ rate }) => rate)) return h("p.soft", {}, "No client has sent a request lately.");
  const [last, whole] = [between(record, second - SECOND, second), between(record, end - span, second)];
  const figures = {
    "per second": number(last.rate),
    median: last.rate ? time(last.median) : "–",
    p99: last.rate ? time(last.p99) : "–",
    [`longest, ${span / 60e6} min`]: time(whole.longest),
    [`errors, ${span / 60e6} min`]: number(whole.failed),
  };
  return [
    h("div.figures", {}, Object.entries(figures).map(([name, value]) => h("p", {}, h("b", {}, value), name))),
    chart(points, elections, [Math.min(points[0].at, end - SHORTEST), end], width),
  ];
}
