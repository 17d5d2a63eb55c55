// Which steps the record gives up when it is full, and which nodes' steps a replay lacks.

import { SECOND, nodes } from "units";

/** Maximum number of steps of one node. */
const MOST_STEPS = 1000;
/** Pre-votes are kept for this time before and after a step that has changed something. */
const MARGIN = 5 * SECOND;

/** A node without a majority repeats these steps several times a second, and its peers answer. */
const isRepeated = ({ what, detail }) => detail.startsWith("pre-") || what === "no-winner" || what === "refuses";

/** Returns the steps to drop: first the pre-votes that led to nothing, and only then the oldest. */
export function surplus(steps) {
  if (steps.length <= MOST_STEPS) return new Set();
  const changes = [...steps.filter((step) => !isRepeated(step)), steps.at(-1)];
  const isFutile = (step) => !changes.some(({ at }) => Math.abs(at - step.at) < MARGIN);
  const futile = new Set(steps.filter((step) => isRepeated(step) && isFutile(step)));
  const oldest = steps.filter((step) => !futile.has(step)).slice(0, -MOST_STEPS);
  return new Set([...futile, ...oldest]);
}

/** Returns a sentence if steps between two times are known to be missing. */
export function gapNotice(record, from, to) {
  const dropped = record.gaps.filter((gap) => gap.from <= to && gap.at >= from).map(({ node }) => node);
  // A node's record is lost when it exits, but the others have recorded its messages.
  const steps = [...record.nodes.values()].flatMap((node) => node.steps);
  const orphans = steps.filter(({ at, isOrphan }) => isOrphan && at >= from && at <= to);
  const names = [...new Set([...dropped, ...orphans.map(({ about }) => about)])].sort();
  return names.length > 0 && `The record has a gap here: steps of ${nodes(names)} are missing.`;
}
