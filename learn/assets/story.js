// The words: the menu, the lesson's text, what happened by which rule, and what it did to safety.

import { PARTS, excerpts, scripts } from "content";
import { byId, h, show } from "dom";
import { linkTo } from "link";

const TOKENS = /(\/\/.*|\b(?:else|fn|for|if|in|let|match|mut|pub|return|self|while)\b|\b[A-Z]\w*)/;

const paragraphs = (texts) => texts.map((text) => h("p", {}, text));

export function showMenu(current) {
  const link = (script, isCurrent, ...text) => h("a", { href: linkTo(script), "aria-current": isCurrent || null }, text);
  const within = (part) => scripts.filter((script) => script.part === part);
  show(byId("parts"), Object.entries(PARTS).map(([part, name]) => link(within(part)[0], part === current.part, name)));
  show(byId("scripts"), within(current.part).map((it) =>
    link(it, it === current, it.part !== "sandbox" && h("b", {}, `${it.number} `), it.title)));
  byId("scripts").scrollLeft = byId("scripts").querySelector("[aria-current]").offsetLeft - 60;
  byId("challenge").querySelectorAll("details").forEach((it) => (it.open = false));
  document.title = `${current.title} · Learn Raft`;
}

function prose({ script, broken, blocks, moves }) {
  const { heading, paragraphs: texts } = script.blocks[blocks - 1];
  const task = h("p.try", {}, "Your task: get a write committed, and then make the cluster lose it.");
  if (script.defect && (blocks === 1 || moves.length)) return [paragraphs(script.blocks[0].paragraphs), task];
  if (blocks === 1) return paragraphs(texts);
  if (moves.length) return paragraphs(["You are making your own moves."]);
  if (!script.defect || broken) return [h("h2", {}, heading), paragraphs(texts)];
  const isLast = blocks === script.blocks.length;
  return [h("h2", {}, heading), paragraphs([isLast ? script.withRule : "The rule holds, so steps that have become impossible are skipped."])];
}

function verdict({ script, broken, blocks, moves }, view, failure) {
  const box = (colour, title, text) => h("p.verdict", { class: colour }, h("b", {}, `${title} `), text);
  if (failure) return box("bad", "An assertion failed, which stops the node.", h("code", {}, failure));
  const lost = view.requests.find(({ outcome }) => outcome === "lost");
  const violated = view.properties.filter(({ violation }) => violation).at(-1);
  const advice = broken ? " Now clear the box below, to replay the same steps with the rule in force." : "";
  if (lost) return box("bad", "A committed write is lost.", `The ${lost.text} was committed, and another entry has taken its place.${advice}`);
  if (violated) return box("warn", `${violated.name} is violated.`, violated.violation);
  const hasTried = blocks === script.blocks.length || moves.length > 0;
  return script.defect && !broken && hasTried && box("good", "Nothing is lost.", "All rules are on.");
}

export function showGuide(schedule, view, failure, exercise) {
  const { script, blocks, broken } = schedule;
  const name = { lessons: `Lesson ${script.number}`, challenges: `Challenge ${script.number}` }[script.part] ?? PARTS[script.part];
  show(byId("progress"), name, blocks > 1 && ` · step ${blocks - 1} of ${script.blocks.length - 1}`);
  show(byId("title"), script.title);
  show(byId("prose"), prose(schedule), exercise && h("p.try", {}, exercise));
  show(byId("verdict"), verdict(schedule, view, failure));
  byId("challenge").hidden = !script.defect;
  byId("broken").checked = broken;
  show(byId("hint"), script.hint);
  const changes = script.patch?.match(/^(\+|-(?!--)).*/gm) ?? [];
  show(byId("patch"), changes.map((line) =>
    line.startsWith("+++") ? h("b", {}, line.slice(6)) : h(line[0] === "+" ? "ins" : "del", {}, line.replace(/ +/, " "))));
  show(byId("properties"), view.properties.map(({ name, meaning, violation }) =>
    h("li", { class: violation && "bad" },
      h("span", { class: violation ? null : "good", role: "img", "aria-label": violation ? "violated:" : "holds:" }, violation ? "✗" : "✓"),
      h("p", {}, h("b", {}, `${name} `), h("span", { class: violation ? null : "soft" }, violation ?? meaning)))));
}

function highlighted(code) {
  const kind = (token) => (token.startsWith("//") ? "soft" : /^[A-Z]/.test(token) ? "good" : "main");
  return code.split(TOKENS).map((token, place) => (place % 2 ? h("span", { class: kind(token) }, token) : token));
}

function figure({ title, source, file, code }, { script, broken }) {
  const isPatched = broken && script.patch.includes(file);
  return [
    h("figcaption", {}, h("b", {}, title), h("span.soft", {}, source)),
    h("pre", {}, highlighted(code)),
    h("p.soft", {}, h("code", {}, file), isPatched && h("span.warn", {}, " as it is without the patch")),
  ];
}

/** `chosen` is the place of the event to explain. */
export function showStep(schedule, view, chosen = view.headline) {
  const { events } = view;
  const isBeginning = schedule.blocks === 1 && !schedule.moves.length;
  const nothing = isBeginning ? "Each step will be explained here, with the code that decided it." : "Nothing happens.";
  const { sentence, rule } = events[chosen] ?? { sentence: nothing };
  show(byId("sentence"), h("span", { class: events.length ? null : "soft" }, sentence));
  show(byId("excerpt"), rule && figure(excerpts.get(rule), schedule));
  byId("more").hidden = !events.length;
  const skipped = events.filter((event) => event.sentence.startsWith("Skipped")).length;
  show(byId("count"), events.length > 1 ? `All ${events.length} events of this step` : "The trace of this step", skipped > 0 && ` (${skipped} skipped)`);
  show(byId("events"), events.length > 1 && events.map((event, place) =>
    h("li", {}, h("button", { "data-event": place, "aria-pressed": place === chosen }, event.sentence))));
  show(byId("trace"), view.trace);
}
