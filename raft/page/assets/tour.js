// One run through a tour: the stop that it is at, and whether that can be shown yet.

import { SILENCE } from "record";
import { SECOND } from "units";

/** Maximum time to wait until the cluster is as a stop says. */
const TIMEOUT = 60 * SECOND;

export class Tour {
  /** What is shown: `text`, `button` and `about`. It is `null` while the tour waits. */
  shown = null;
  #plan;
  #place = 0;
  #waitsSince = null;
  /** The view at the first stop, and the names that were chosen from it. */
  #start = null;
  #names = null;

  /** `plan` is one of `TOURS`. */
  constructor(plan) {
    this.#plan = plan;
  }

  get isOver() {
    return Boolean(this.shown) && !this.shown.button;
  }

  /** The lines that repair what the tour has done so far. */
  get undo() {
    return this.#place === 0 || this.isOver ? [] : this.#plan.undo.map((line) => this.#named(line));
  }

  #named(text) {
    return text.replace(/LEADER|FOLLOWER/g, (role) => this.#names[role]);
  }

  /** Leaves the stop, and returns its actions. */
  goOn() {
    [this.shown, this.#waitsSince] = [null, null];
    return this.#plan.stops[this.#place++].actions.map((action) => this.#named(action));
  }

  fail(why) {
    this.shown = { text: `The tour cannot go on. ${why}` };
  }

  /** Returns why the stop that is shown has become untrue, as by a command from another tab, if it has. */
  whyOutdated(view) {
    const name = this.#names.LEADER;
    const { isKnown, role, heard } = view.nodes.find((node) => node.name === name) ?? {};
    const hasLostLead = isKnown ? role !== "leader" : !(view.at - heard < SILENCE);
    return this.#plan.stops[this.#place].needsLeader && hasLostLead && `Node ${name} no longer leads.`;
  }

  /** Shows the next stop if the cluster is ready for it. Returns why the tour cannot go on, if so. */
  arrive(scene) {
    const { view } = scene;
    this.#waitsSince ??= view.at;
    const isLate = view.at - this.#waitsSince > TIMEOUT;
    if (!this.#start) {
      if (view.nodes.length < 3) return "It needs at least three nodes.";
      const followers = view.nodes.filter(({ role, stand }) => role === "follower" && stand.leader && !stand.forgetful);
      if (view.leaders.length !== 1 || followers.length < view.nodes.length - 1) return isLate && "It needs a leader that all nodes follow.";
      const fit = followers.filter(({ name }) => !this.#plan.wipes || !scene.wiped.includes(name));
      const follower = fit.find(({ isWitness }) => !isWitness) ?? fit[0];
      if (!follower) return "Every follower has already lost its disk, and a cluster readmits an empty node only once an hour. Start a new demo.";
      [this.#start, this.#names] = [view, { LEADER: view.leaders[0].name, FOLLOWER: follower.name }];
    }
    const [leader, follower] = Object.values(this.#names).map((name) => view.nodes.find((node) => node.name === name));
    const whole = { ...scene, start: this.#start, leader, follower };
    const { holds = () => true, text, button, about } = this.#plan.stops[this.#place];
    if (!holds(whole)) return isLate && "The cluster has not reacted as expected.";
    this.shown = { text: this.#named(text(whole)), button: button && this.#named(button), about };
  }
}
