// Chromium and netctl in a test lab, for the scripts that integration/src/browser.rs starts.

import { execFile, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { chromium } from "playwright-core";

const { LAB = "", LAB_DIRECTORY, PROGRAMS, NETD_TEST_SLOWNESS = "1" } = process.env;
const SOCKET = `--socket=${LAB_DIRECTORY}/n1.sock`;
/** Milliseconds that one step may take. */
export const TIMEOUT = 45_000 * Number(NETD_TEST_SLOWNESS);

/** @param {string} program @param {string[]} words */
const run = async (program, ...words) => (await promisify(execFile)(program, words, { maxBuffer: 2 ** 28 })).stdout;

/** @param {string[]} words */
export const netctl = (...words) => run(`${PROGRAMS}/netctl`, SOCKET, ...words);

/** The objects of a list or of `inspect`. @param {string[]} words */
export async function json(...words) {
  const lines = (await netctl(...words, "--format={{json .}}")).split("\n");
  return lines.filter(Boolean).map((it) => JSON.parse(it));
}

/** @param {"kill" | "start"} verb @param {string} node */
export const daemon = (verb, node) => run(`${PROGRAMS}/netd-lab`, verb, "--name", LAB, node);

/** Kills a node's netd, and pulls its cable. @param {string} node */
export async function lose(node) {
  await daemon("kill", node);
  await run(`${PROGRAMS}/netd-lab`, "fault", "--name", LAB, "--from", node, "down");
}

/** Kills the processes of a service's task. @param {string} service */
export async function killTask(service) {
  /** @type {Task[]} */
  const tasks = await json("service", "ps", service);
  const task = /** @type {Task} */ (tasks.find((it) => it.State === "running"));
  const pids = await run("ip", "netns", "pids", `${LAB}-${task.Node}-${task.ID}`);
  await run("sh", "-c", 'kill -9 "$@"; true', "-", ...pids.trim().split("\n"));
  return task;
}

/** Starts `netctl ui`. Each call of `link` gives an unused one. @param {string[]} options */
export function serve(...options) {
  const words = ["--pdeathsig", "TERM", `${PROGRAMS}/netctl`, SOCKET, "ui", ...options];
  const child = spawn("setpriv", words, { stdio: ["ignore", "pipe", "ignore"] });
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  return { pid: child.pid, link: async () => String((await lines.next()).value), stop: () => child.kill() };
}

export const launch = async () => chromium.launch({ executablePath: (await run("which", "chromium")).trim() });

/** Exceptions of pages, violations of their policy, dialogs of scripts, and requests to other hosts. @type {string[]} */
export const faults = [];

/**
 * Opens a page in a new profile.
 * @param {import("playwright-core").Browser} browser
 * @param {string} url
 * @param {import("playwright-core").BrowserContextOptions} [options]
 */
export async function open(browser, url, options) {
  const page = await (await browser.newContext({ ignoreHTTPSErrors: true, ...options })).newPage();
  page.setDefaultTimeout(TIMEOUT);
  page.on("pageerror", (error) => faults.push(String(error.stack)));
  page.on("dialog", (dialog) => faults.push(`dialog: ${dialog.message()}`));
  page.on("console", (it) => it.text().includes("Content Security Policy") && faults.push(it.text()));
  page.on("request", (it) => new URL(it.url()).origin === new URL(url).origin || faults.push(it.url()));
  await page.goto(url);
  return page;
}

/** Changes the screen without a reload. @param {import("playwright-core").Page} page @param {string} route */
export const go = (page, route) => page.evaluate((route) => location.assign(`#/${route}`), route);
