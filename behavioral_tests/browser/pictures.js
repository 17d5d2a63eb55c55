// Takes pictures of the page over real clusters: that of README, or with a folder one for each size,
// colour scheme and number of nodes, for a person to look at.

const { connect } = require("node:net");
const { setTimeout: sleep } = require("node:timers/promises");
const { Stage, launch } = require("./stage.js");

/** Kills the leader under load. */
async function failOver(stage) {
  await stage.press("Load on");
  await sleep(4000);
  await stage.press("Kill the leader");
  await sleep(4000);
}

async function stopAtVictory({ page }) {
  await page.click("#replay");
  while (!(await page.textContent("#narration")).includes("leads term")) await page.click("#forward");
  await page.mouse.move(0, 0);
  await page.evaluate(() => scrollTo(0, 0));
}

/** Sends twenty writes a second, which fill the graphs without loading the cluster. */
async function trickle(address, seconds) {
  const [host, port] = address.split(":");
  const socket = connect(port, host).resume();
  for (let count = 0; count < 20 * seconds; count++) {
    socket.write("INCR hits\r\n");
    await sleep(50);
  }
  socket.end();
}

/** Shows a healthy cluster that has been through one failover. */
async function forReadme(browser) {
  const stage = await Stage.open(browser, [], { viewport: { width: 1280, height: 1380 } });
  await stage.press("Kill the leader");
  await stage.press("Restart", (await stage.inRole("unknown"))[0]);
  const address = (await stage.status()).leader_address;
  await trickle(address, 32);
  // A busy machine adds true findings, which pass.
  for (let tries = 0; tries < 60 && !(await stage.page.locator("#diagnosis .good").count()); tries++) await trickle(address, 2);
  await stage.shows("#health", "survives 1 more failure");
  await stage.page.mouse.move(0, 0);
  await stage.page.screenshot({ path: `${__dirname}/../../docs/page.png` });
  await stage.close();
}

async function forReview(browser, folder, nodes) {
  const stage = await Stage.open(browser, ["--nodes", nodes]);
  const take = async (scene) => {
    for (const width of [1440, 390]) {
      for (const colorScheme of ["light", "dark"]) {
        await stage.page.emulateMedia({ colorScheme });
        await stage.page.setViewportSize({ width, height: 900 });
        await sleep(300);
        const height = await stage.page.evaluate(() => document.documentElement.scrollHeight);
        await stage.page.setViewportSize({ width, height });
        await stage.page.screenshot({ path: `${folder}/${nodes}-${scene}-${width}-${colorScheme}.png` });
      }
    }
  };
  await failOver(stage);
  await stage.press("Restart", (await stage.inRole("unknown"))[0]);
  await stage.press("Cut its link", ...(await stage.inRole("follower")));
  await stage.page.locator(".link[data-state=one-way]").waitFor({ state: "attached" });
  await take("live");
  await stage.press("Load off");
  await stopAtVictory(stage);
  await take("replay");
  await stage.close();
}

async function main([folder]) {
  const browser = await launch();
  if (!folder) await forReadme(browser);
  else for (const nodes of ["3", "7"]) await forReview(browser, folder, nodes);
  await browser.close();
}

main(process.argv.slice(2));
