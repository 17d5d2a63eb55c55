// A schedule as the part of a link after `#`. The link ends with a checksum of what the schedule
// did, so a link that is damaged, or that this build would play differently, is noticed.

export const MOST_MOVES = 5000;
const LONGEST_LINK = 40 * MOST_MOVES;
const KEYS = ["script", "version", "broken", "blocks", "moves", "sum"];

export class LinkError extends Error {}

export const damaged = () => new LinkError("This link is damaged, or was made by another build of this page.");

export const linkTo = (script) => `#script=${script.name}`;

/** Returns the schedule in which only the script's first block has run. */
export const beginning = (script) => ({ script, broken: Boolean(script.defect), blocks: 1, moves: [] });

export function write({ script, broken, blocks, moves }, version, sum) {
  const values = [script.name, version, Number(broken), blocks, moves.join(), sum];
  const fields = new URLSearchParams(KEYS.map((key, place) => [key, values[place]]));
  return `#${String(fields).replace(/%(2C|2F|3D)/g, decodeURIComponent)}`;
}

/** Returns a schedule, and the checksum that it must lead to, if any. Throws a `LinkError`. */
export function read(hash, scripts, version) {
  if (hash.length > LONGEST_LINK) throw new LinkError("This link is too long.");
  const fields = new URLSearchParams(hash.slice(1));
  const hasOnly = (keys) => [...fields].length === keys.length && keys.every((key) => fields.has(key));
  const quoted = (key) => `“${fields.get(key).slice(0, 60)}”`;
  if (hasOnly([])) return { schedule: beginning(scripts[0]) };
  if (fields.has("sum") && (fields.get("version") ?? version) !== version) {
    throw new LinkError(`This link is for version ${quoted("version")} of the page, and this is ${version}.`);
  }
  if (!hasOnly(["script"]) && !hasOnly(KEYS)) throw damaged();
  const script = scripts.find(({ name }) => name === fields.get("script"));
  if (!script) throw new LinkError(`This link names a lesson that does not exist: ${quoted("script")}.`);
  if (hasOnly(["script"])) return { schedule: beginning(script) };

  const [broken, blocks, sum] = ["broken", "blocks", "sum"].map((key) => Number(fields.get(key).match(/^\d{1,10}$/)?.[0]));
  const moves = fields.get("moves").split(",").filter(Boolean);
  if (moves.length > MOST_MOVES) throw new LinkError("This link is too long.");
  const isValid = broken <= (script.defect ? 1 : 0) && blocks >= 1 && blocks <= script.blocks.length && sum >= 0;
  if (!isValid) throw damaged();
  return { schedule: { script, broken: broken === 1, blocks, moves }, sum };
}
