// The browser's part of `cargo xtask bench observe`. Takes the number of rounds and netd's process ID; prints JSON.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { faults, go, launch, netctl, open, serve } from "./lab.js";

/** Milliseconds of one measurement of CPU time: the period of netd's audit. */
const WINDOW = 30_000;
/** Figure, route, and a text of the complete screen. */
const SCREENS = /** @type {const} */ ([
  ["cpu-without-page", "", ""],
  ["cpu-now", "#/now", "of 5,000"],
  ["cpu-service", "#/service?service=s-10000", "s-10000.5"],
]);

const [rounds, netd] = [Number(process.argv[2]), process.argv[3]];
const [server, browser] = [serve(), await launch()];

/** @param {(round: number) => Promise<number>} measure */
async function repeat(measure) {
  const values = [];
  for (let round = 0; round < rounds; round++) values.push(await measure(round));
  return values;
}

/** Milliseconds of CPU time per second, of netd and `netctl ui` together. */
async function load() {
  const before = used(netd) + used(server.pid);
  await sleep(WINDOW);
  return ((used(netd) + used(server.pid) - before) * 1000) / WINDOW;
}

/** Milliseconds of CPU time, in ticks of ten; see proc_pid_stat(5). @param {unknown} pid */
function used(pid) {
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(" ");
  return 10 * (Number(fields[13]) + Number(fields[14]));
}

/** The time of the first frame that has a text, since 1970. @param {import("playwright-core").Page} page @param {string} text */
async function drawn(page, text) {
  /** @param {string} text */
  const time = (text) => document.body?.textContent?.includes(text) && performance.timeOrigin + performance.now();
  return Number(await (await page.waitForFunction(time, text)).jsonValue());
}

/** @type {Record<string, number[]>} */
const figures = {};
figures["first-screen"] = await repeat(async () => {
  const page = await open(browser, await server.link());
  const time = (await drawn(page, "of 5,000")) - (await page.evaluate(() => performance.timeOrigin));
  await page.context().close();
  return time;
});
const page = await open(browser, await server.link());
await drawn(page, "of 5,000");
const home = page.url().replace(/#.*/, "");
// The screens take turns, so that whatever else netd does meets all of them.
for (let round = 0; round < rounds; round++) {
  for (const [name, url, text] of SCREENS) {
    await page.goto(url ? home + url : "about:blank");
    await drawn(page, text);
    figures[name] = [...(figures[name] ?? []), await load()];
  }
}
await go(page, "services");
figures.change = await repeat(async (round) => {
  await sleep(1000);
  const [begin, replicas] = [Date.now(), 6 + round];
  const scaled = netctl("service", "scale", "--detach", `s-10000=${replicas}`);
  return (await Promise.all([drawn(page, `/${replicas}`), scaled]))[0] - begin;
});
await browser.close();
server.stop();
assert.deepEqual(faults, []);
console.log(JSON.stringify(figures));
