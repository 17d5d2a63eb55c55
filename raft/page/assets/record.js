// What the nodes have reported in the last ten minutes, and how the cluster stood at any moment of
// them. docs/page.md describes the items.

import { surplus } from "gaps";
import { SECOND } from "units";

const KEPT = 600 * SECOND;
/** Number of the demonstration's lines and answers that are kept. */
const MOST_SAID = 20;
/** An older verdict is not shown. */
const OLDEST_VERDICT = 30 * SECOND;
/** A node that has said nothing for this long is unknown: now, and where it has one frame a second. */
const STALE = { now: 0.7 * SECOND, past: 2.5 * SECOND };

/** A link without a message for this long is silent. */
export const SILENCE = 2 * SECOND;

const byName = new Intl.Collator("en", { numeric: true }).compare;

/** Returns how many of these items, which are in the order of time, are not after `at`. */
export function countUntil(items, at) {
  let [low, high] = [0, items.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (items[middle].at <= at) low = middle + 1;
    else high = middle;
  }
  return low;
}

export class Record {
  cluster = "";
  end = 0;
  /** By name: its frames and silences, its steps, and its newest word. */
  nodes = new Map();
  /** The last lines of the demonstration, and the nodes whose data it has deleted. */
  said = [];
  wiped = [];
  /** The times, `from` until `at`, in which steps of a `node` are missing. */
  gaps = [];
  /** When items last came too late for this page. */
  lostAt = -Infinity;
  /** What `raft status` and `raft doctor` have said, in the order of time. */
  #verdicts = { status: [], diagnosis: [] };
  /** Changes with the steps. */
  version = 0;

  #node(name) {
    if (!this.nodes.has(name)) this.nodes.set(name, { frames: [], steps: [], now: null });
    return this.nodes.get(name);
  }

  /** Takes a reply of the server, or a saved recording. */
  add({ cluster, at, items, now, lost, demo }) {
    [this.cluster, this.end, this.wiped] = [cluster, at, demo?.wiped ?? []];
    if (lost) now.forEach(({ node }) => this.#noteLoss(node, items[0]?.at ?? at));
    for (const item of items) {
      if (item.kind === "said") this.said = [...this.said, item].slice(-MOST_SAID);
      else if (item.kind in this.#verdicts) this.#verdicts[item.kind].push(item);
      else if (item.kind === "lost") this.#noteLoss(item.node, item.at);
      else if (item.kind === "gap") this.gaps.push(item);
      else {
        const list = this.#node(item.node)[item.kind === "step" ? "steps" : "frames"];
        list.splice(countUntil(list, item.at), 0, item);
        if (item.kind === "step") this.version++;
      }
    }
    for (const node of this.nodes.values()) node.now = null;
    for (const word of now) this.#node(word.node).now = word;
    this.#forget();
  }

  /** Notes that items of a node were dropped before they reached this page. */
  #noteLoss(node, at) {
    this.lostAt = this.end;
    this.gaps.push({ kind: "gap", node, from: Math.min(at, this.#node(node).frames.at(-1)?.at ?? 0), at });
  }

  /** Drops steps of a node that has too many, and notes a gap for each run of them. */
  #thin(name, steps) {
    const dropped = surplus(steps);
    if (!dropped.size) return;
    steps.forEach((step, place) => {
      if (!dropped.has(step)) return;
      if (dropped.has(steps[place - 1])) this.gaps.at(-1).at = step.at;
      else this.gaps.push({ kind: "gap", node: name, from: step.at, at: step.at });
    });
    this.#node(name).steps = steps.filter((step) => !dropped.has(step));
    this.version++;
  }

  #forget() {
    for (const verdicts of Object.values(this.#verdicts)) verdicts.splice(0, countUntil(verdicts, this.end - KEPT));
    this.gaps = this.gaps.filter(({ at }) => at > this.end - KEPT);
    for (const [name, { frames, steps, now }] of this.nodes) {
      frames.splice(0, countUntil(frames, this.end - KEPT));
      if (steps.splice(0, countUntil(steps, this.end - KEPT)).length) this.version++;
      this.#thin(name, steps);
      if (!now && !frames.length) this.nodes.delete(name);
    }
  }

  get begin() {
    return Math.min(this.end, ...[...this.nodes.values()].map(({ frames }) => frames[0]?.at ?? Infinity));
  }

  /** Returns all that `add` needs to make the same record. */
  saved() {
    const nodes = [...this.nodes.values()];
    const items = nodes.flatMap(({ frames, steps }) => [...frames, ...steps]);
    const now = nodes.flatMap((node) => node.now ?? []);
    return { cluster: this.cluster, at: this.end, items: items.concat(...Object.values(this.#verdicts), this.gaps), now };
  }

  /** Returns the newest verdict of a kind for a view, if any. It `isCurrent` unless the nodes have changed since. */
  verdictAt(kind, view) {
    const verdict = this.#verdicts[kind][countUntil(this.#verdicts[kind], view.at) - 1];
    if (!verdict || view.at - verdict.at > OLDEST_VERDICT) return null;
    const then = this.viewAt(verdict.began).nodes;
    const outline = ({ isKnown, stand }) => isKnown && `${stand.term} ${stand.leader}`;
    const hasChanged = (node) => then.some((old) => old.name === node.name && old.isRecorded && outline(old) !== outline(node));
    return { ...verdict, isCurrent: !view.nodes.some(hasChanged) };
  }

  /** Returns the members at a time, each as it saw itself then. A page that is disconnected knows none. */
  viewAt(at, isDisconnected = false) {
    const all = [...this.nodes].map(([name, node]) => this.#stateAt(name, node, at, isDisconnected));
    const known = all.filter((node) => node.isKnown);
    const members = (known.length ? known : all).flatMap((node) => node.frame?.members ?? []);
    const isMember = (node) => node.isKnown || !members.length || members.some(({ name }) => name === node.name);
    const nodes = all.filter(isMember).sort((one, other) => byName(one.name, other.name));
    const leaders = known.filter((node) => node.role === "leader").sort((a, b) => b.stand.term - a.stand.term);
    const listed = (leaders[0] ?? known[0])?.frame.members ?? members;
    return { at, nodes, leaders, members: listed, isDisconnected };
  }

  #stateAt(name, { frames, steps, now }, at, isDisconnected) {
    const isNow = now && at >= now.at;
    const count = countUntil(frames, at);
    const word = isNow ? now : frames[count - 1];
    const frame = word?.kind === "frame" ? word : frames.findLast((it) => it.kind === "frame" && it.at <= at);
    const since = steps.slice(countUntil(steps, frame?.at ?? 0), countUntil(steps, at));
    const heard = Math.max(frame?.at ?? 0, since.at(-1)?.at ?? 0);
    const isFresh = !isDisconnected && at - heard < (at === this.end ? STALE.now : STALE.past);
    const isKnown = Boolean(frame) && isFresh && (word.kind === "frame" || (!isNow && heard > word.at));
    const report = since.findLast((step) => step.stand) ?? frame;
    const [stand, age] = [report?.stand, isNow ? 0 : at - report?.at];
    const why = word?.why ?? "no answer";
    const isWitness = Boolean(frame?.members.find((member) => member.name === name)?.witness);
    // Only a frame has the leader's verdict on the cluster.
    const isAsFramed = frame && isCurrent({ frame, stand }) && frame.stand.leader === stand.leader;
    const verdict = (isAsFramed ? frame : report)?.verdict;
    const later = frames[countUntil(frames, at + SILENCE)];
    const role = isKnown ? stand.role : "unknown";
    return { name, at, isRecorded: Boolean(word), isKnown, isWitness, role, stand, verdict, age, frame, later, since, heard, why };
  }
}

/** The marks of a node's log by their names. */
export function marksOf({ marks: [snapshot, applied, committed, durable, last] }) {
  return { snapshot, applied, committed, durable, last };
}

/** What a node's last frame says of its link to another one. */
export const linkOf = (node, name) => node.frame?.links.find((link) => link.name === name) ?? {};

/** Returns whether a node's last frame is of its present role and term. */
export const isCurrent = ({ frame, stand }) => frame.stand.term === stand.term && frame.stand.role === stand.role;
