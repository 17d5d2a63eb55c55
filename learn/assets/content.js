// The texts that `learn/run` has put into the page: scripts, patches, excerpts and the engine.

const texts = new Map([...document.querySelectorAll("script[data-name]")].map((it) => [it.dataset.name, it.text]));

export const version = texts.get("version");

/** The WebAssembly module, compressed and in base64. */
export const engine = texts.get("engine");

export const PARTS = { lessons: "Lessons", challenges: "Break a rule", sandbox: "Sandbox" };

/** A block's comment has a heading, paragraphs, and perhaps an exercise. That of the first block introduces the script. */
function narration(block) {
  const comment = block.match(/^#.*/gm).map((line) => line.slice(2));
  const [heading, ...paragraphs] = comment.join("\n").split("\n\n").map((text) => text.replaceAll("\n", " "));
  const exercise = paragraphs.at(-1)?.startsWith("Try it") ? paragraphs.pop() : null;
  return { heading, paragraphs, exercise };
}

function script(name, text) {
  const [, part, number, topic] = name.match(/^(\w+)\/(\d+)-(.*)/);
  const blocks = text.split("\n---\n").slice(0, -1).map(narration);
  const common = { name, text, part, number, blocks, title: blocks[0].heading };
  if (part !== "challenges") return common;
  const [hint, withRule] = blocks[0].paragraphs.splice(-2);
  const patch = texts.get(topic).replace(/^.*?(?=--- a\/)/s, "");
  return { ...common, defect: topic, patch, hint: hint.replace("Hint: ", ""), withRule };
}

export const scripts = Object.keys(PARTS).flatMap((part) =>
  [...texts].filter(([name]) => name.startsWith(`${part}/`)).map(([name, text]) => script(name, text)));

function excerpt(text) {
  const [heading, ...lines] = text.trimEnd().split("\n");
  const [rule, title, source, file] = heading.split(" | ");
  return [rule, { title, source, file, code: lines.join("\n") }];
}

export const excerpts = new Map(texts.get("excerpts").split("\n== ").slice(1).map(excerpt));
