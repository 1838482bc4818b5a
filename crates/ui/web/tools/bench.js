// The browser's part of `cargo xtask bench observe`. Takes the number of rounds and netd's process ID; prints JSON.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { faults, go, launch, netctl, open, serve } from "./lab.js";

/** Milliseconds of one measurement of CPU time. */
const WINDOW = 10_000;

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
  const used = () =>
    [netd, server.pid]
      .flatMap((pid) => readdirSync(`/proc/${pid}/task`).map((it) => `/proc/${pid}/task/${it}/schedstat`))
      .reduce((sum, file) => sum + Number.parseInt(readFileSync(file, "utf8"), 10), 0);
  const before = used();
  await sleep(WINDOW);
  return (used() - before) / WINDOW / 1000;
}

/** The time of the first frame that has a text, since 1970. @param {import("playwright-core").Page} page @param {string} text */
async function drawn(page, text) {
  /** @param {string} text */
  const time = (text) => document.body?.textContent?.includes(text) && performance.timeOrigin + performance.now();
  return Number(await (await page.waitForFunction(time, text)).jsonValue());
}

/** @type {Record<string, number[]>} */
const figures = { "cpu-without-page": await repeat(load) };
figures["first-screen"] = await repeat(async () => {
  const page = await open(browser, await server.link());
  const time = (await drawn(page, "of 5,000")) - (await page.evaluate(() => performance.timeOrigin));
  await page.context().close();
  return time;
});
const page = await open(browser, await server.link());
await drawn(page, "of 5,000");
figures["cpu-now"] = await repeat(load);
await go(page, "services");
figures.change = await repeat(async (round) => {
  await sleep(1000);
  const [begin, replicas] = [Date.now(), 6 + round];
  const scaled = netctl("service", "scale", "--detach", `s-10000=${replicas}`);
  return (await Promise.all([drawn(page, `/${replicas}`), scaled]))[0] - begin;
});
await go(page, "service?service=s-10000");
await drawn(page, "s-10000.5");
figures["cpu-service"] = await repeat(load);
await browser.close();
server.stop();
assert.deepEqual(faults, []);
console.log(JSON.stringify(figures));
