// What an operator looks for first: the doctor's findings, the nodes' warnings, and the reach of backups.

import { h } from "dom";
import { SECOND, capital, clock, nodes } from "units";

/** The warnings that only say that another node is gone. */
const OF_ABSENCE = ["silent", "unreached", "behind"];

const item = (kind, ...content) => h("li", {}, h("code", {}, kind), content);
const withCode = (text) => text.split("`").map((part, place) => (place % 2 ? h("code", {}, part) : part));

export function diagnosis(record, view) {
  const newest = view.nodes.some(({ isKnown }) => isKnown) && record.verdictAt("diagnosis", view);
  if (!newest) return h("p.soft", {}, "No diagnosis for this time.");
  const { findings, conclusion, notes, isCurrent, began } = newest;
  if (!isCurrent && !findings.length) return h("p.warn", {}, "The nodes have changed, and the next diagnosis is not done yet.");
  const advised = ([kind, cause, advice]) => item(kind, capital(cause), advice.map((line) => h("p.soft", {}, withCode(line))));
  return [
    !isCurrent && h("p.warn", {}, `The nodes have changed since this diagnosis of ${clock(began)}.`),
    findings.length ? h("ul", {}, findings.map(advised)) : h("p.good", {}, conclusion),
    h("ul.notes", {}, notes.map((line) => h("li", {}, line))),
  ];
}

/** The kinds of the findings, as buttons that lead to them. */
export function findingKinds(record, view) {
  const newest = !view.isDisconnected && record.verdictAt("diagnosis", view);
  const kinds = [...new Set(newest?.isCurrent ? newest.findings.map(([kind]) => kind) : [])];
  return kinds.length > 0 && [h("b.warn", {}, "The doctor finds:"), kinds.map((kind) => h("button", { "data-section": "diagnosis" }, kind))];
}

export function troubles(view) {
  if (view.isDisconnected) return [];
  const isAbout = (name, [kind, text]) => OF_ABSENCE.includes(kind) && text.startsWith(`node ${name} `);
  const [known, unknown] = [true, false].map((wanted) => view.nodes.filter(({ isRecorded, isKnown }) => isRecorded && isKnown === wanted));
  const absence = ({ name, why }) => {
    const others = known.filter(({ frame }) => frame.troubles.some((it) => isAbout(name, it))).map((node) => node.name);
    const more = others.length ? `It is also out of contact with ${nodes(others)}.` : "It may still be running.";
    return item("unknown", `Node ${name} does not answer this page: ${why}. ${more}`);
  };
  // A node without a leader guesses why each peer is unreachable, which the lines about those nodes say better.
  const withoutUnknown = (text) => text.split(/(?=; node )/).filter((part) => !unknown.some(({ name }) => part.startsWith(`; node ${name}: `))).join("");
  const own = ({ name, frame }) =>
    frame.troubles.filter((it) => !unknown.some((node) => isAbout(node.name, it))).map(([kind, text]) => item(kind, `Node ${name} says: ${withoutUnknown(text)}`));
  return [...unknown.map(absence), ...known.flatMap(own)];
}

/** Of the nodes' reports on one archive, the least recent counts. */
export function backups(view) {
  const known = view.nodes.filter(({ isKnown }) => isKnown);
  const reports = known.flatMap(({ frame }) => frame.archives ?? []);
  const end = ([, range]) => range?.[1] ?? 0;
  const date = (micros) => `${new Date(micros / 1e3).toISOString().slice(0, 19)}Z`;
  const archives = [...new Map(reports.sort((one, other) => end(other) - end(one)))].sort().map(([place, range]) =>
    range
      ? h("p", {}, `Archive ${place} restores from ${date(range[0])} to ${date(range[1])}.`)
      : h("p.bad", {}, `Archive ${place} cannot restore the latest writes.`),
  );
  const [furthest] = known.filter(({ frame }) => frame.recoverable).sort((one, other) => one.frame.recoverable - other.frame.recoverable);
  return [
    archives.length || !known.length ? archives : h("p", {}, "No continuous backup reports to these nodes."),
    furthest && h("p.soft", {}, `The history on node ${furthest.name} reaches back to ${date(furthest.frame.recoverable + SECOND)}.`),
  ];
}
