// Saves each screen of the demo's cluster, light, dark and at a phone's width: `cargo xtask demo --ui --screenshots DIRECTORY`.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { faults, go, killTask, launch, lose, netctl, open, serve } from "./lab.js";

const DESKTOP = { width: 1280, height: 800 };
const LOOKS = /** @type {const} */ ([
  ["light", "light", DESKTOP],
  ["dark", "dark", DESKTOP],
  ["phone", "light", { width: 390, height: 844 }],
]);

const [server, browser] = [serve(), await launch()];
const page = await open(browser, await server.link());

/** @param {string} name */
async function save(name) {
  await page.locator("[aria-busy]").first().waitFor({ state: "detached" });
  for (const [look, colorScheme, size] of LOOKS) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(size);
    await sleep(300);
    const path = `${process.argv[2]}/${name}-${look}.png`;
    await page.screenshot({ path, fullPage: true });
    console.log(path);
  }
}

await page.getByText("Live", { exact: true }).waitFor();
await go(page, "service?service=shop_app");
await netctl("service", "update", "--env-add", "RELEASE=2", "shop_app");
// The charts fill.
await sleep(40_000);
await save("service");
await page.getByRole("button", { name: "Scale" }).click();
await save("action");
await go(page, "traffic");
await page.getByRole("button", { name: "reports → shop_db:5432" }).click();
await page.locator("details").first().waitFor();
await save("traffic");
await netctl(
  "service",
  "create",
  "--name=report",
  "--on-host",
  "--schedule=30 2 * * *",
  "sh",
  "-c",
  "echo no such table: sales; exit 1",
);
await netctl("service", "run", "--detach", "report");
const task = await killTask("web");
await lose("n4");
await go(page, "now");
await page.getByText("Node n4 is down").first().waitFor();
await sleep(2000);
for (const route of [
  "now",
  "services",
  "nodes",
  "node?node=n2",
  "history",
  "upkeep",
  "stack?stack=shop",
  `task?service=web&task=${task.ID}`,
]) {
  await go(page, route);
  await save(route.replace(/\?.*/, ""));
}
await page.getByRole("button", { name: "Sign out" }).click();
await save("login");
await browser.close();
server.stop();
assert.deepEqual(faults, []);
