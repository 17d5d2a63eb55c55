// The time that the page shows: now, or a moment of the record, standing still or running.

import { chronicle } from "moments";
import { countUntil } from "record";

const SLOWER = 100;
/** Milliseconds for which a replay waits at a step. */
const READING = 2500;

export class Player {
  /** `null` while the page is live. */
  at = null;
  /** The place of the moment at which the page stands, if it stands at one. */
  place = null;
  /** Whether a replay waits at each step. */
  waits = true;
  moments = [];
  elections = [];
  #record;
  #version = -1;
  /** While time runs: the moment at which a replay ends, and for how long it still waits. */
  #run = null;

  constructor(record) {
    this.#record = record;
  }

  get runs() {
    return this.#run !== null;
  }

  get replays() {
    return Boolean(this.#run?.end);
  }

  /** Takes new steps of the record. */
  refresh() {
    if (this.#version === this.#record.version) return;
    const current = this.moments[this.place]?.all[0];
    Object.assign(this, chronicle(this.#record));
    this.#version = this.#record.version;
    const place = this.moments.findIndex(({ all }) => all[0] === current);
    this.place = place < 0 ? null : place;
    if (this.place === null && this.replays) this.#run = null;
  }

  /** Stops at a time, or goes live with `null`. */
  goTo(at) {
    [this.at, this.place, this.#run] = [at, null, null];
  }

  #stand(place) {
    [this.at, this.place] = [this.moments[place].all.at(-1).at, place];
  }

  /** Returns the place of the moment before (-1) or after (1) the present, if there is one. */
  neighbour(way) {
    const passed = countUntil(this.moments, this.at ?? Infinity);
    const place = this.place === null ? passed - (way < 0) : this.place + way;
    return this.moments[place] ? place : null;
  }

  step(way) {
    const place = this.neighbour(way);
    this.#run = null;
    if (place !== null) this.#stand(place);
  }

  /** Replays the election that is shown, or else the one before. */
  replay() {
    const last = this.place ?? countUntil(this.moments, this.at ?? Infinity) - 1;
    const election = this.elections.findLast(({ first }) => first <= last) ?? this.elections[0];
    if (!election) return;
    this.#stand(election.first);
    this.#run = { end: this.moments[election.last].at, waiting: READING };
  }

  /** Stops at the moment at which the newest election was won. */
  goToVictory() {
    this.#run = null;
    if (this.elections.length) this.#stand(this.elections.at(-1).won);
  }

  /** Stops the time, or lets it run: slowly within an election. */
  toggle() {
    const election = this.elections.find(({ first, last }) => this.place !== null && first <= this.place && this.place < last);
    if (this.at === null) this.goTo(this.#record.end);
    else if (this.runs) this.#run = null;
    else if (election) this.#run = { end: this.moments[election.last].at, waiting: 0 };
    else [this.#run, this.place] = [{}, null];
  }

  /** Lets so many milliseconds pass. */
  advance(passed) {
    if (!this.replays) {
      this.at += passed * 1e3;
      if (this.at >= this.#record.end) this.goTo(null);
    } else if (this.waits && this.#run.waiting > 0) {
      this.#run.waiting -= passed;
    } else {
      const goal = this.at + (passed * 1e3) / SLOWER;
      for (let next; (next = this.moments[this.place + 1])?.at <= Math.min(goal, this.#run.end); ) {
        this.#stand(this.place + 1);
        this.#run.waiting = READING;
        if (next.at >= this.#run.end) this.#run = null;
        if (this.waits || !this.runs) return;
      }
      this.at = goal;
      if (goal > this.#run.end) this.#run = null;
    }
  }
}
