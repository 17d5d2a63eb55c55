// Numbers and names as people read them. All times are microseconds.

export const SECOND = 1e6;

const grouped = new Intl.NumberFormat("en");

export const number = (value) => grouped.format(Math.round(value));

export const counted = (count, one, many = `${one}s`) => `${number(count)} ${count === 1 ? one : many}`;

const short = (value) => (value < 10 ? value.toFixed(1) : number(value));

export function time(micros) {
  if (micros < 1e3) return `${(micros / 1e3).toFixed(2)} ms`;
  if (micros < SECOND) return `${short(micros / 1e3)} ms`;
  return micros < 120 * SECOND ? `${short(micros / SECOND)} s` : `${number(micros / 60e6)} min`;
}

export function bytes(count) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, count)) / 10));
  return power ? `${short(count / 1024 ** power)} ${"KMGT"[power - 1]}iB` : `${count} B`;
}

export const clock = (at) => new Date(at / 1e3).toTimeString().slice(0, 8);

const conjunction = new Intl.ListFormat("en-GB");

export const nodes = (names) => `node${names.length > 1 ? "s" : ""} ${conjunction.format(names)}`;

export const capital = (text) => text[0].toUpperCase() + text.slice(1);

/** Keeps the end of a long name, where those of one cluster usually differ. */
export const clipped = (name, most) => (name.length > most ? `…${name.slice(1 - most)}` : name);
