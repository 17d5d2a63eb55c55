// Gets the record from the server or from this file, draws it, and connects the controls.

import { clients } from "clients";
import { Demo } from "demo";
import { byId, enable, h, reveal, show } from "dom";
import { ROW, sequence, shownAt } from "elections";
import { backups, diagnosis, findingKinds, troubles } from "findings";
import { gapNotice } from "gaps";
import { health } from "health";
import { limits } from "limits";
import { links } from "links";
import { logs } from "logs";
import { ring } from "nodes";
import { outages } from "outages";
import { Player } from "player";
import { Record } from "record";
import { words } from "rules";
import { stages } from "stages";
import { SECOND, clock } from "units";
import { work } from "work";

/** Milliseconds between two questions to the server. */
const PAUSE = 60;
/** Milliseconds after which a server that does not answer counts as gone. */
const TIMEOUT = 5000;
/** Time for which a loss of events is told. */
const TOLD = 60 * SECOND;
const PRESSED_BY_SPACE = "button, summary, [type=checkbox]";

const untouched = `<!doctype html>${document.documentElement.outerHTML}`;
const recording = byId("recording").textContent;
const record = new Record();
const player = new Player(record);
let demo = null;
let failure = "";
let lastPlace = null;

/** Returns a sentence if the steps that are shown are incomplete. */
function gapIn({ first, last, winner }, at) {
  if (last < first) return false;
  const [from, to] = [first, last].map((place) => player.moments[place].at);
  return gapNotice(record, from, winner ? to : Math.max(to, at));
}

function drawViews(view, shown, gap) {
  const fill = (id, draw) => show(byId(id), draw(byId(id).clientWidth));
  const [moment, warnings] = [player.moments[player.place], troubles(view)];
  show(byId("health"), health(record, view));
  show(byId("problems"), outages(record), findingKinds(record, view));
  show(byId("backups"), backups(view));
  show(byId("diagnosis"), diagnosis(record, view));
  show(byId("troubles"), warnings);
  byId("warnings").hidden = !warnings.length;
  fill("nodes", (width) => ring(view, width, moment));
  show(byId("election"), shown.last >= shown.first && shown.title, gap && h("b.warn", {}, ` ${gap}`));
  fill("elections", (width) => sequence(player.moments, shown, player.place, view, width));
  if (moment && player.place !== lastPlace) byId("elections").scrollTop = ROW * (player.place - shown.first - 8);
  lastPlace = player.place;
  fill("logs", (width) => logs(view, width));
  fill("clients", (width) => clients(record, player.elections, view.at, width));
  show(byId("links"), links(view));
  show(byId("stages"), stages(record, view));
  show(byId("work"), work(view));
  show(byId("limits"), limits(view));
}

function drawControls(at, gap) {
  const [isLive, moment] = [player.at === null, player.moments[player.place]];
  const { sentence, rule } = moment ? words(moment) : {};
  show(byId("narration"), moment && [h("b", {}, sentence), gap && h("b.warn", {}, ` ${gap}`), h("span", {}, rule)]);
  show(byId("pause"), (isLive && !recording) || player.runs ? "Pause" : "Play");
  show(byId("live"), recording ? "End" : "Live");
  show(byId("clock"), clock(at), moment && `.${String(Math.floor(at % SECOND)).padStart(6, "0").slice(0, 4)}`);
  enable("live", !isLive);
  enable("replay", player.elections.length > 0);
  enable("back", player.neighbour(-1) !== null);
  enable("forward", player.neighbour(1) !== null);
  byId("waiting").hidden = !moment;
  byId("time").value = isLive ? 1000 : (1000 * (at - record.begin)) / (record.end - record.begin);
  const tense = player.replays ? "100 times slower" : "the past";
  const present = failure ? "disconnected" : "live";
  const source = recording ? `recorded ${new Date(record.end / 1e3).toDateString()}` : isLive ? present : tense;
  const application = [...record.nodes.values()].map(({ frames }) => frames.at(-1)?.application?.name).find(Boolean);
  show(byId("source"), record.cluster && [application, `cluster ${record.cluster}`, source].filter(Boolean).join(" · "));
  const lost = record.end - record.lostAt < TOLD && "Some events came too late for this page, and are missing.";
  show(byId("notice"), failure || lost);
}

function draw() {
  player.refresh();
  if (player.at !== null && player.at < record.begin && player.place === null) player.at = record.begin;
  const live = record.viewAt(record.end, Boolean(failure));
  demo?.draw(live);
  const view = player.at === null ? live : record.viewAt(player.at);
  const shown = shownAt(player, view, player.place);
  const gap = gapIn(shown, view.at);
  drawViews(view, shown, gap);
  drawControls(view.at, gap);
  demo?.revealStop();
}

/** Draws after a control was used, and keeps drawing while the player runs. */
let frame = null;
function redraw() {
  cancelAnimationFrame(frame);
  const before = performance.now();
  draw();
  if (!player.runs) return;
  frame = requestAnimationFrame(() => {
    if (player.runs) player.advance(performance.now() - before);
    redraw();
  });
}

function save() {
  const empty = '<script id="recording" type="application/json">';
  const json = JSON.stringify(record.saved()).replaceAll("<", "\\u003c");
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([untouched.replace(empty, () => empty + json)], { type: "text/html" }));
  link.download = `raft-${new Date(record.end / 1e3).toISOString().slice(0, 19).replaceAll(":", "-")}.html`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

function connectControls() {
  const deeds = {
    replay: () => player.replay(),
    back: () => player.step(-1),
    forward: () => player.step(1),
    pause() {
      if (recording && player.at === null) player.goTo(record.begin);
      player.toggle();
    },
    live: () => player.goTo(null),
    waits: () => (player.waits = byId("waits").checked),
    save,
  };
  const use = (id) => {
    deeds[id]?.();
    redraw();
    if (["replay", "back", "forward"].includes(id) && player.place !== null) reveal(byId("elections"));
  };
  addEventListener("click", ({ target, detail: clicks }) => {
    // Space presses the control that has the focus, which only those expect who use the keyboard.
    if (clicks && document.activeElement.matches(PRESSED_BY_SPACE)) document.activeElement.blur();
    if (target.dataset.time) player.goTo(Number(target.dataset.time));
    if (target.dataset.section) reveal(byId(target.dataset.section));
    use(target.id);
  });
  addEventListener("keydown", (event) => {
    const id = { ArrowLeft: "back", ArrowRight: "forward", " ": "pause" }[event.key];
    if (!id || event.altKey || event.metaKey || event.target.matches(id === "pause" ? `select, ${PRESSED_BY_SPACE}` : "select")) return;
    event.preventDefault();
    use(id);
  });
  byId("time").addEventListener("input", ({ target: { valueAsNumber: share } }) => {
    player.goTo(share === 1000 ? null : record.begin + ((record.end - record.begin) * share) / 1000);
    redraw();
  });
  addEventListener("resize", redraw);
}

async function ask(method, path) {
  const headers = { authorization: `Bearer ${location.hash.slice(1)}` };
  // A tour that is left by closing the page still sends its repairs.
  const options = { method, headers, keepalive: method === "POST", signal: AbortSignal.timeout(TIMEOUT) };
  const response = await fetch(path, options).catch(() => {
    throw new Error("The program that serves this page does not answer. You can still replay and save what it has recorded.");
  });
  if (!response.ok) throw new Error(await response.text());
  return response;
}

const send = (line) => ask("POST", `run?${encodeURIComponent(line)}`).then(() => null, (error) => error.message);

async function follow() {
  for (let next = 0; ; ) {
    const pause = new Promise((resolve) => setTimeout(resolve, failure ? 1000 : PAUSE));
    try {
      const reply = await (await ask("GET", `items?${next}`)).json();
      record.add(reply);
      [next, failure] = [reply.next, ""];
      if (reply.demo) demo ??= new Demo(send, player, record);
      if (reply.more) continue;
      if (!document.hidden) draw();
    } catch (error) {
      failure = error.message;
      setTimeout(draw); // if drawing is what has failed, that must not end this loop
    }
    await pause;
  }
}

connectControls();
if (recording) {
  record.add(JSON.parse(recording));
  byId("save").hidden = true;
  redraw();
} else {
  follow();
}
