// Puts the steps of all nodes into one order, and finds the elections in it. A moment is one step,
// or one message to several nodes.

import { SECOND } from "units";

/** Steps that follow each other within this time belong to one election. */
const GAP = 0.1 * SECOND;
const MOST_OF_AN_ELECTION = 150;
/** Maximum time that a message is taken to have been under way, and by which clocks may differ. */
const LONGEST_WAY = 5 * SECOND;
const SKEW = 0.1 * SECOND;

/** Finds the arrival of each message, which is never before it was sent, whatever the clocks say. */
function pair(lists) {
  const sent = new Map();
  for (const step of lists.flat().filter(({ what }) => what === "sends")) {
    const key = JSON.stringify([step.node, step.about, step.detail, step.term]);
    if (!sent.has(key)) sent.set(key, []);
    sent.get(key).push(step);
  }
  for (let round = 0, hasMoved = true; hasMoved && round < 20; round++) {
    hasMoved = false;
    for (const steps of lists) {
      steps.forEach((step, place) => {
        const copies = step.what === "gets" && sent.get(JSON.stringify([step.about, step.node, step.detail, step.term]));
        const cause = (copies || []).findLast(({ at }) => at < step.at + SKEW && at > step.at - LONGEST_WAY);
        if (cause) cause.arrives = true;
        // Of appends, each end records only the first that it sees, which need not be the same.
        if (step.what === "gets") step.isOrphan = !cause && step.detail.includes("vote");
        const earliest = Math.max(cause ? cause.at + 1 : 0, steps[place - 1]?.at ?? 0);
        if (step.at < earliest) [step.at, hasMoved] = [earliest, true];
      });
    }
  }
}

function join(steps) {
  const moments = [];
  for (const step of steps.filter(({ what }) => what !== "gets")) {
    const last = moments.at(-1);
    const isSame = last?.what === step.what && last.detail === step.detail && step.at - last.at < GAP;
    if (isSame && step.what === "sends") last.all.push(step);
    else if (!(isSame && step.what === "loses" && last.about === step.about)) moments.push({ ...step, all: [step] });
  }
  return moments;
}

function electionOf(moments, won, earliest) {
  const { node, at, stand } = moments[won];
  const isOwn = (moment, what) => moment.node === node && moment.what === what;
  const began = (role) => moments.findLastIndex((it, place) => place < won && isOwn(it, "becomes") && it.detail === role);
  const [asked, stood] = [began("pre-candidate"), began("candidate")];
  let first = Math.min(won, ...[asked, stood].filter((place) => place >= earliest && at - moments[place].at < LONGEST_WAY));
  while (first > earliest && won - first < MOST_OF_AN_ELECTION && moments[first].at - moments[first - 1].at < GAP) first--;
  const done = moments.findIndex((it, place) => place > won && isOwn(it, "commits") && it.stand.term === stand.term);
  const last = Math.min(Math.max(won, done), won + MOST_OF_AN_ELECTION);
  return { first, won, last, winner: node, term: stand.term, at, took: moments[last].at - moments[first].at, isCommitted: done >= 0 };
}

/** Returns all moments, and the elections with the places of their first and last ones. */
export function chronicle(record) {
  const lists = [...record.nodes.values()].map((node) => node.steps);
  pair(lists);
  const moments = lists.flatMap(join).sort((one, other) => one.at - other.at);
  const elections = [];
  moments.forEach(({ what, detail }, place) => {
    if (what !== "becomes" || detail !== "leader") return;
    elections.push(electionOf(moments, place, (elections.at(-1)?.last ?? -1) + 1));
  });
  return { moments, elections };
}
