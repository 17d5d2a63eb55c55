// Plays schedules in WebAssembly.

/* global makeBindings -- wasm-bindgen's code, which `learn/run` wraps so that each call can start an instance */

import { engine } from "content";

let compiled, current;

/** Must have finished before `play` is called. */
export async function compile() {
  const zipped = Uint8Array.from(atob(engine), (letter) => letter.charCodeAt(0));
  const bytes = new Response(new Blob([zipped]).stream().pipeThrough(new DecompressionStream("gzip")));
  compiled = await WebAssembly.compile(await bytes.arrayBuffer());
}

export const length = ({ blocks, moves }) => blocks + moves.length;

/** Returns the first steps of a schedule. */
export function shortened(schedule, steps) {
  const blocks = Math.min(schedule.blocks, steps);
  return { ...schedule, blocks, moves: schedule.moves.slice(0, steps - blocks) };
}

function attempt({ script, broken, blocks, moves }) {
  if (current?.script !== script || current.broken !== broken) {
    const bindings = makeBindings();
    bindings.initSync({ module: compiled });
    current = { script, broken, engine: new bindings.Engine(script.text, broken ? script.defect : "") };
  }
  try {
    return { view: JSON.parse(current.engine.play(blocks, moves.join())) };
  } catch (error) {
    current = undefined; // a panic leaves the instance's memory in any state
    return { failure: error.message };
  }
}

/**
 * Returns the view after a schedule, and the number of its steps. If an assertion fails, the steps
 * end with the one in which it does, and the view is that before it.
 */
export function play(schedule) {
  let [good, steps] = [0, length(schedule)];
  let { view, failure } = attempt(schedule);
  while (failure && steps - good > 1) {
    const middle = Math.floor((good + steps) / 2);
    const result = attempt(shortened(schedule, middle));
    if (result.view) [good, view] = [middle, result.view];
    else [steps, failure] = [middle, result.failure];
  }
  if (!view) throw new Error(failure);
  return { view, steps, failure };
}
