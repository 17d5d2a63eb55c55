// The page's state, which is a schedule and a position in it, and the controls that change it.

import { scripts, version } from "content";
import { byId, enable, show } from "dom";
import { compile, length, play, shortened } from "engine";
import { LinkError, MOST_MOVES, beginning, damaged, linkTo, read, write } from "link";
import { showNetwork } from "network";
import { showNodes } from "nodes";
import { showGuide, showMenu, showStep } from "story";

/** `schedule` includes the steps that were undone; `played` is what is shown. */
let schedule, played, view, failure;
/** The last exercise that this script has set. It stays in sight, since it may ask to go back. */
let exercise;
let runner, addressTimer, outdatedHash;

/** Milliseconds between two changes of the address. Browsers limit their rate. */
const ADDRESS_INTERVAL = 400;

function notify(text) {
  show(byId("notice"), text);
  if (text) scrollTo(0, 0);
}

function address() {
  const isUntouched = length(played) === 1 && played.broken === beginning(played.script).broken;
  return isUntouched ? linkTo(played.script) : write(played, version, view.digest);
}

/** The exercise is no part of the link, but the history's state outlasts a reload. */
const updateAddress = () => history.replaceState({ exercise }, "", address());

function updateAddressSoon() {
  outdatedHash = location.hash;
  addressTimer ??= setTimeout(() => {
    addressTimer = null;
    // The user may just have followed another link.
    if (location.hash === outdatedHash) updateAddress();
  }, ADDRESS_INTERVAL);
}

const verdictTitle = () => byId("verdict").querySelector("b")?.textContent;

function go(next, wanted = length(next)) {
  const isForward = next.script === played?.script && wanted === length(played) + 1;
  if (next.script !== played?.script) {
    exercise = next.script.blocks.find((block) => block.exercise && block.exercise === history.state?.exercise)?.exercise;
    showMenu(next.script);
    scrollTo(0, 0);
  }
  const result = play(shortened(next, wanted));
  [schedule, played] = [next, shortened(next, result.steps)];
  ({ view, failure } = result);
  if (result.steps === 1) view = { ...view, events: [], arrivals: [] }; // the first block only sets the scene
  if (failure) setRunning(false);
  const hadFocus = byId("messages").contains(document.activeElement);
  notify("");
  exercise = played.script.blocks[played.blocks - 1].exercise ?? exercise;
  const verdictBefore = verdictTitle();
  showGuide(played, view, failure, exercise);
  showStep(played, view);
  showNetwork(view, isForward ? Math.min(350, runner ? byId("speed").value / 2.5 : Infinity) : 0);
  showNodes(view);
  showControls();
  if (hadFocus && document.activeElement === document.body) byId("moves").firstChild.focus();
  if (verdictTitle() && verdictTitle() !== verdictBefore) byId("verdict").scrollIntoView({ block: "nearest" });
  updateAddressSoon();
}

/** Returns the text and the action of the main button. */
function nextAction() {
  const { script, blocks, moves } = played;
  if (script.blocks.length === 1) return [];
  const advance = (to) => () => replace({ ...played, blocks: to, moves: [] });
  if (moves.length && !script.defect) return ["Back to the lesson", advance(blocks)];
  if (script.defect && (blocks === 1 || moves.length)) return [`Solution: ${script.blocks[1].heading}`, advance(2)];
  if (blocks < script.blocks.length) return [`Next: ${script.blocks[blocks].heading}`, advance(blocks + 1)];
  const following = scripts[scripts.indexOf(script) + 1];
  return [`Continue with “${following.title}”`, () => (location.hash = linkTo(following))];
}

function showControls() {
  const [text] = nextAction();
  show(byId("next"), text);
  byId("next").hidden = !text;
  enable("undo", length(played) > 1);
  enable("restart", length(played) > 1);
  enable("redo", !failure && length(played) < length(schedule));
  enable("run", !failure);
  Object.assign(byId("position"), { max: length(schedule), value: length(played) });
  show(byId("share"), "Copy link");
  document.querySelector("main").classList.toggle("failed", Boolean(failure));
  document.querySelectorAll("main, footer").forEach((part) => (part.hidden = false));
}

function move(command) {
  if (failure) return;
  if (played.moves.length < MOST_MOVES) return go({ ...played, moves: [...played.moves, command] });
  setRunning(false);
  notify(`A schedule has at most ${MOST_MOVES} moves. Undo some, or start over.`);
}

function setRunning(isRunning) {
  clearInterval(runner);
  runner = isRunning && setInterval(() => move(view.automatic ?? "advance 100"), byId("speed").value);
  show(byId("run"), isRunning ? "Pause" : "Run");
  byId("sentence").setAttribute("aria-live", isRunning ? "off" : "polite");
}

function seek(next, steps) {
  setRunning(false);
  go(next, steps);
}

/** Drops the learner's moves, which the browser's Back button then brings back. */
function replace(next) {
  if (played.moves.length) {
    updateAddress();
    history.pushState(null, "", linkTo(next.script));
  }
  seek(next);
}

function followLink() {
  try {
    const { schedule: linked, sum } = read(location.hash, scripts, version);
    if (sum !== undefined && play(linked).view.digest !== sum) throw damaged();
    seek(linked);
  } catch (error) {
    if (!(error instanceof LinkError)) throw error;
    seek(beginning(scripts[0]));
    notify(`${error.message} Here is the first lesson instead.`);
  }
}

async function share() {
  updateAddress();
  try {
    await navigator.clipboard.writeText(location.href);
    show(byId("share"), "Copied");
  } catch {
    notify("The browser does not allow copying. The link is in its address bar.");
  }
}

const ACTIONS = {
  next: () => nextAction()[1]?.(),
  undo: () => seek(schedule, length(played) - 1),
  redo: () => seek(schedule, length(played) + 1),
  restart: () => replace({ ...beginning(played.script), broken: played.broken }),
  run: () => setRunning(!runner),
  share,
};

document.addEventListener("click", ({ target }) => {
  const control = target.closest("button, [data-command]");
  if (!control || control.getAttribute("aria-disabled") === "true") return;
  const { command, event } = control.dataset;
  if (command) move(command);
  else if (event) showStep(played, view, Number(event));
  else ACTIONS[control.id]();
});

document.addEventListener("keydown", ({ key, target, altKey, ctrlKey, metaKey, shiftKey }) => {
  if (!played || altKey || ctrlKey || metaKey || shiftKey || target.matches("#position, select, #trace")) return;
  if (key === "ArrowLeft") byId("undo").click();
  // In a challenge, the main button would replace the learner's attempt with the solution.
  const isAttempt = played.script.defect && played.moves.length > 0;
  if (key === "ArrowRight") byId(isAttempt || length(played) < length(schedule) ? "redo" : "next").click();
});

byId("position").oninput = ({ target }) => seek(schedule, target.valueAsNumber);
byId("speed").onchange = () => setRunning(Boolean(runner));
byId("broken").onchange = ({ target }) => seek({ ...schedule, broken: target.checked }, length(played));

// A reloaded page starts at its title and its notice.
history.scrollRestoration = "manual";

try {
  await compile();
  followLink();
  addEventListener("hashchange", followLink);
} catch (error) {
  notify(`The page cannot run in this browser: ${error.message}`);
}
