// Takes the picture of docs/learn.md, or with a folder one for each size and colour scheme, for a
// person to look at.

const { launch } = require("../stage.js");

const ROOT = `${__dirname}/../../..`;

async function take(browser, path, [script, steps], width, colorScheme) {
  const page = await browser.newPage({ viewport: { width, height: 920 }, colorScheme, reducedMotion: "reduce" });
  await page.goto(`file://${ROOT}/target/learn/page/index.html#script=${script}`);
  for (let step = 0; step < steps; step++) await page.click("#next");
  await page.setViewportSize({ width, height: await page.evaluate(() => document.body.scrollHeight) });
  await page.screenshot({ path });
}

async function main([folder]) {
  const browser = await launch();
  const [lost, repair] = [["challenges/4-vote-before-sync", 5], ["lessons/4-log-repair", 4]];
  if (!folder) await take(browser, `${ROOT}/docs/learn.png`, lost, 1400, "light");
  for (const [scheme, scene] of folder ? [["light", repair], ["dark", lost]] : []) {
    for (const width of [1400, 390]) await take(browser, `${folder}/${scheme}-${width}.png`, scene, width, scheme);
  }
  await browser.close();
}

main(process.argv.slice(2));
