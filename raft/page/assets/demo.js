// The buttons of `raft demo`, which run lines of its prompt, and the tours that press them.

import { byId, enable, h, reveal, show } from "dom";
import { Tour } from "tour";
import { TOURS } from "tours";

/** Milliseconds in which a second press of the same button counts as a slip. */
const REPEAT_GUARD = 1000;

export class Demo {
  #send;
  #player;
  #record;
  /** The lines that wait, and the one that runs. Each has the tour that depends on it, if any. */
  #queue = [];
  #running = null;
  /** The last line that the server has not accepted. */
  #refusal = null;
  #tour = null;
  #revealed = null;
  #lastPress = {};

  /** `send` takes a line, and returns why it was refused, if it was. */
  constructor(send, player, record) {
    [this.#send, this.#player, this.#record] = [send, player, record];
    show(byId("tours"), "Tours:", Object.keys(TOURS).map((name) => h("button", { "data-tour": name }, name)));
    byId("demo").hidden = false;
    byId("faults").open = !matchMedia("(max-width: 860px)").matches;
    document.addEventListener("click", ({ target, detail: clicks }) => {
      if (clicks > 1 || target.getAttribute("aria-disabled") === "true") return;
      if (target.dataset.line) this.#press(target.dataset.line);
      else if (target.dataset.tour) this.#begin(target.dataset.tour);
      else if (target.id === "tour-next") this.#goOn();
      else if (target.id === "tour-end") this.#end();
    });
    // Nobody is left to wait for the answers, but the server runs the lines one at a time.
    addEventListener("pagehide", () => {
      this.#end();
      this.#queue.splice(0).forEach(({ line }) => send(line));
    });
  }

  #enqueue(lines, tour = null) {
    this.#queue.push(...lines.map((line) => ({ line, tour })));
  }

  #press(template) {
    const [line, at] = [template.replace("NODE", byId("target").value).replace("OTHER", byId("other").value), performance.now()];
    // A second "kill leader" would hit the successor, and end the majority.
    const isPending = this.#running || this.#queue.length > 0;
    if (line === this.#lastPress.line && (isPending || at - this.#lastPress.at < REPEAT_GUARD)) return;
    this.#lastPress = { line, at };
    this.#end();
    this.#enqueue([line]);
  }

  #begin(name) {
    this.#end();
    this.#tour = new Tour(TOURS[name]);
    const absent = this.#record.viewAt(this.#record.end).nodes.filter((node) => !node.isKnown);
    this.#enqueue([...absent.flatMap((node) => [`restart ${node.name}`, `resume ${node.name}`]), "heal"], this.#tour);
  }

  #goOn() {
    const player = this.#player;
    const ofPlayer = { replay: () => player.replay(), victory: () => player.goToVictory(), live: () => player.goTo(null) };
    for (const action of this.#tour.goOn()) {
      // The user may have gone back in time meanwhile.
      player.goTo(null);
      if (ofPlayer[action]) ofPlayer[action]();
      else this.#enqueue([action], this.#tour);
    }
  }

  #cleanUp() {
    this.#queue = this.#queue.filter(({ tour }) => !tour);
    this.#enqueue(this.#tour?.undo ?? []);
  }

  #end() {
    this.#cleanUp();
    this.#tour = null;
    this.#player.goTo(null);
  }

  #fail(why) {
    this.#cleanUp();
    this.#tour.fail(why);
  }

  #finish({ line, answer, failed }) {
    const { tour } = this.#running;
    this.#running = null;
    if (failed && tour && tour === this.#tour) this.#fail(`Its command “${line}” has failed: ${answer}`);
  }

  /** Sends the next line when the last one has its answer. */
  #work() {
    const { line, earlier } = this.#running ?? {};
    const said = this.#record.said.find((it) => it.line === line && it.answer !== null && !earlier.includes(it));
    if (said) this.#finish(said);
    if (this.#running || !this.#queue.length) return;
    const running = { ...this.#queue.shift(), earlier: [...this.#record.said] };
    [this.#running, this.#refusal] = [running, null];
    this.#send(running.line).then((answer) => {
      if (answer && this.#running === running) this.#finish((this.#refusal = { line: running.line, answer, failed: true }));
    });
  }

  #advanceTour(view) {
    if (!this.#tour || this.#tour.isOver || this.#running) return;
    const record = this.#record;
    const scene = { view, record, election: this.#player.elections.at(-1), answer: record.said.at(-1)?.answer, wiped: record.wiped };
    const obstacle = this.#tour.shown ? this.#tour.whyOutdated(view) : this.#tour.arrive(scene);
    if (obstacle) this.#fail(obstacle);
  }

  #disconnect() {
    // If the program answers again, the repairs are still due.
    if (this.#tour && !this.#tour.isOver) this.#fail("The demo does not answer.");
    this.#running = null;
  }

  #drawTour() {
    const shown = this.#tour?.shown;
    byId("tour").hidden = !this.#tour;
    show(byId("tour-text"), shown?.text ?? "One moment…");
    show(byId("tour-next"), shown?.button ?? "Go on");
    byId("tour-next").hidden = !this.#tour || this.#tour.isOver;
    enable("tour-next", Boolean(shown));
  }

  /** Scrolls to what a new stop is about. The rest of the page must be drawn by then. */
  revealStop() {
    const shown = this.#tour?.shown;
    if (shown?.about && shown !== this.#revealed) reveal(byId(shown.about));
    this.#revealed = shown;
  }

  /** Takes the cluster as it is now. */
  draw(view) {
    if (view.isDisconnected) {
      this.#disconnect();
    } else {
      this.#work();
      this.#advanceTour(view);
    }
    const options = (chosen) => view.nodes.map(({ name }, place) => h("option", { selected: place === chosen ? "" : null }, name));
    show(byId("target"), options(0));
    show(byId("other"), options(1));
    const last = this.#refusal ?? this.#record.said.at(-1);
    const answer = last && h("span", { class: last.failed ? "bad" : null }, last.answer?.replaceAll("\n", "; ") ?? "…");
    show(byId("said"), last ? [h("code", {}, `raft> ${last.line}`), answer] : "Each button runs a line of the prompt.");
    // Another fault would make a tour's text untrue.
    const isTouring = Boolean(this.#tour) && !this.#tour.isOver;
    for (const button of byId("demo").querySelectorAll("button")) {
      button.setAttribute("aria-disabled", view.isDisconnected || (isTouring && "line" in button.dataset));
    }
    this.#drawTour();
  }
}
