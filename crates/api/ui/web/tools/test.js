// The web UI against a cluster of the managers n1 and n2 and the worker n3: `cargo xtask test web_ui`. The argument is the
// address of n1. Each step builds on those before it.

import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { request } from "node:https";
import { setTimeout as sleep } from "node:timers/promises";
import { daemon, faults, go, json, killTask, launch, lose, netctl, open, serve, TIMEOUT } from "./lab.js";

const HOSTILE = `<img src=x onerror="alert(1)"></code><script>alert(2)</script>`;
const REMOTE = `https://${process.argv[2]}:9443/`;
const ROUTES = [
  "now",
  "services",
  "service?service=web",
  "nodes",
  "node?node=n1",
  "traffic",
  "history",
  "upkeep",
  "stack?stack=shop",
];

const [server, browser] = [serve(), await launch()];
const link = await server.link();
const page = await open(browser, link);

/** @param {string} name @param {() => Promise<unknown>} work */
async function step(name, work) {
  try {
    await work();
    assert.deepEqual(faults, []);
    console.log(`ok: ${name}`);
  } catch (error) {
    console.error(`failed: ${name}`, error, faults, await page.locator("body").innerText());
    await browser.close();
    process.exit(1);
  }
}

/** Repeats assertions until they hold. @param {() => Promise<unknown>} check */
async function eventually(check) {
  for (const end = Date.now() + TIMEOUT; ; await sleep(200)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}

/** @param {string | RegExp} text @param {string} [region] */
const shows = (text, region, on = page) =>
  (region ? on.getByRole("region", { name: region, exact: true }) : on).getByText(text).first().waitFor();

/** The first cells of the table's rows. @param {number} count @param {string} [region] */
async function rows(count, region) {
  const all = (region ? page.getByRole("region", { name: region, exact: true }) : page).locator(
    "tbody tr:not(.group, .note)",
  );
  const cells = await all.evaluateAll((all) => all.map((row) => [...row.children].map((it) => it.textContent?.trim())));
  return cells.map((it) => it.slice(0, count).join(" ")).sort();
}

/**
 * Confirms an action by keyboard, after its warning. Returns the command that its dialog has shown.
 * @param {string} label
 * @param {string} [replicas]
 */
async function act(label, replicas, on = page, warning = "") {
  await on.getByRole("button", { name: label, disabled: false }).press("Enter");
  const dialog = on.getByRole("dialog");
  if (replicas) await dialog.getByLabel("Replicas").fill(replicas);
  const command = await dialog.locator(".command").innerText();
  const confirm = dialog.getByRole("button", { name: label, disabled: false });
  await confirm.waitFor();
  const findings = (await dialog.getByRole("alert").allInnerTexts()).join("\n");
  assert.ok(findings.includes(warning) && !findings.includes("could not be checked"), findings);
  await confirm.press("Enter");
  await dialog.waitFor({ state: "detached" });
  return command;
}

/** @param {string} name @param {string} script @param {string[]} options */
function create(name, script, ...options) {
  const quick = ["--stop-signal=KILL", "--restart-delay=100ms"];
  return netctl("service", "create", `--name=${name}`, ...quick, ...options, "--image=web:1", "sh", "-c", script);
}

/** @param {string} service @returns {Promise<Task[]>} */
const running = async (service) =>
  (await json("service", "ps", service)).filter((/** @type {Task} */ it) => it.State === "running");

/** @param {string[]} options */
const token = async (...options) => (await netctl("token", "create", ...options)).trim();

/** @param {string} secret */
async function signIn(secret) {
  const remote = await open(browser, `${REMOTE}#/service?service=web`);
  await remote.getByLabel("Token").fill(secret);
  await remote.keyboard.press("Enter");
  return remote;
}

/** A request without a browser; its answer is not read. @param {string} path @param {Record<string, string>} headers @param {object} [body] @returns {Promise<import("node:http").IncomingMessage>} */
const send = (path, headers, body) =>
  new Promise((resolve, reject) => {
    const options = { headers, method: body ? "POST" : "GET", rejectUnauthorized: false, agent: false };
    request(REMOTE + path, options, resolve)
      .on("error", reject)
      .end(body && JSON.stringify(body));
  });

await step("a link works once", async () => {
  await shows("Nothing is wrong");
  assert.doesNotMatch(page.url(), /code/);
  const second = await open(browser, link);
  await shows("this link has been used", undefined, second);
  await second.close();
});

await step("services appear without a reload", async () => {
  await go(page, "services");
  await shows("There are no services yet");
  await netctl("network", "create", "back");
  const web = ["--network=back", "--replicas=2", `--label=note=${HOSTILE}`, `--env=TEXT=${HOSTILE}`];
  web.push("--update-monitor=100ms", "--update-parallelism=0");
  await create("web", 'echo "$TEXT"; exec httpd -f -p 8080 -h /www', ...web);
  const client = ["--network=back", "--constraint=node.hostname==n1", "--mount=type=volume,src=data,dst=/data"];
  await create("client", "while sleep 1; do wget -qO- web:8080; done", ...client);
  await eventually(async () => assert.deepEqual(await rows(3), ["client 1/1 web:1", "web 2/2 web:1"]));
});

await step("nodes, their tasks and volumes are those of netctl", async () => {
  await go(page, "nodes");
  const nodes = (await json("node", "ls")).map((/** @type {NodeSummary} */ it) => `${it.Name} ${it.State}`);
  await eventually(async () => assert.deepEqual(await rows(2), nodes.sort()));
  await page.getByRole("link", { name: "n1" }).click();
  await shows("client.1", "Tasks");
  await eventually(async () => assert.deepEqual(await rows(2, "Volumes"), ["data client"]));
});

await step("a service has its tasks, usage, shares and log, and foreign text stays text", async () => {
  await go(page, "service?service=web");
  const tasks = (await running("web")).map((it) => `${it.Name} running`).sort();
  await eventually(async () => assert.deepEqual(await rows(2, "Tasks"), tasks));
  await shows(`note=${HOSTILE}`);
  await shows(HOSTILE, "Logs");
  await shows("50 %", "Tasks");
  await page.getByRole("figure", { name: "Memory" }).getByText(/iB$/).waitFor();
  await go(page, `service?service=${encodeURIComponent(HOSTILE)}`);
  await shows("There is no such service");
  assert.equal(await page.locator("main img, main script").count(), 0);
});

await step("a log follows again after a look at older lines", async () => {
  await create("chatty", "seq 200; while sleep 0.2; do echo line $((++count)); done", "--detach");
  await go(page, "service?service=chatty");
  await shows(/ line \d+$/, "Logs");
  const [log, again] = [page.getByRole("log"), page.getByRole("button", { name: "Follow again" })];
  for (const readsOlder of [true, false]) {
    if (readsOlder) {
      await page.getByRole("button", { name: "Older lines" }).click();
      await shows(/chatty.1 1$/, "Logs");
    }
    // A new line may come before the page has noticed the scrolling.
    await eventually(async () => {
      const top = await log.evaluate(async (box) => {
        box.scrollTo(0, 0);
        await new Promise(requestAnimationFrame);
        return box.scrollTop;
      });
      assert.equal(top, 0);
    });
    await again.click();
    await again.waitFor({ state: "detached" });
    const last = await log.locator("div").last().innerText();
    await eventually(async () => {
      assert.notEqual(await log.locator("div").last().innerText(), last);
      assert.ok(await log.evaluate((box) => box.scrollHeight - box.scrollTop - box.clientHeight < 2));
    });
  }
  await netctl("service", "rm", "chatty");
});

await step("an edge has its figures, policy and trace", async () => {
  await go(page, "traffic");
  await page.getByRole("button", { name: "client to web, port 8080" }).press("Enter");
  const edge = "client → web:8080";
  await shows("No rule limits this edge", edge);
  await shows("deliver", edge);
  await netctl("service", "update", "--detach", "--allow-from-add=client:1", "web");
  await shows("netd.allow.from: client:1", edge);
  await shows("The policy has refused", edge);
  await eventually(async () => {
    const { Connections } = (await json("traffic")).find((/** @type {TrafficRow} */ it) => it.Client === "client");
    assert.deepEqual(await rows(2, "Edges"), [`${edge} ${Connections}`]);
  });
});

await step("a refused edge recovers with a rule, and keeps the time of its last refusal", async () => {
  const [edge, arrow] = ["client → web:8080", page.getByRole("button", { name: "client to web, port 8080" })];
  assert.equal(await arrow.getAttribute("class"), "edge bad");
  await netctl("service", "update", "--detach", "--allow-from-add=client:8080", "web");
  await shows("An earlier policy has refused", edge);
  await eventually(async () => {
    const [{ Count, Last }] = await json("policy", "denials");
    const { Failures } = (await json("traffic")).find((/** @type {TrafficRow} */ row) => row.Client === "client");
    assert.match(String(await arrow.getAttribute("class")), Failures > Count ? /warn|plain/ : /plain/);
    for (const name of [edge, "Edges"]) {
      const time = page.getByRole("region", { name, exact: true }).locator("time").first();
      assert.equal(await time.getAttribute("datetime"), Last);
    }
  });
  await netctl("service", "update", "--detach", "--allow-from-rm=client:8080", "web");
  await eventually(async () => assert.equal(await arrow.getAttribute("class"), "edge bad"));
});

await step("actions do what their commands say", async () => {
  await go(page, "service?service=web");
  const warning = "keeps netd.allow.from";
  assert.equal(await act("Roll back", "", page, warning), "netctl service rollback web");
  assert.deepEqual(Object.keys((await json("service", "inspect", "web"))[0].Spec.Labels), ["netd.allow.from", "note"]);
  await netctl("service", "update", "--detach", "--label-rm=netd.allow.from", "web");
  assert.equal(await act("Scale", "3"), "netctl service scale --keep-previous web=3");
  await eventually(async () => assert.equal((await running("web")).length, 3));
  const old = new Set((await running("web")).map((it) => it.ID));
  assert.equal(await act("Restart"), "netctl service restart web");
  assert.ok((await json("service", "inspect", "web"))[0].PreviousSpec.Labels["netd.allow.from"]);
  await eventually(async () => assert.equal((await running("web")).filter((it) => !old.has(it.ID)).length, 3));
  await shows("completed", "Rollout");
  await netctl("service", "update", "--env-add=PASSWORD=swordfish", "web");
  const variable = page
    .getByRole("region", { name: "Rollout" })
    .getByRole("row", { name: "Task.Environment.PASSWORD" });
  assert.doesNotMatch(await variable.innerText(), /swordfish/);
  await variable.getByText("Show").click();
  assert.match(await variable.innerText(), /swordfish/);
  await go(page, "node?node=n2");
  assert.equal(await act("Drain"), "netctl node update --availability drain n2");
  assert.equal((await json("node", "inspect", "n2"))[0].Spec.Availability, "drain");
  await eventually(async () => assert.equal((await running("web")).filter((it) => it.Node !== "n2").length, 3));
  await act("Activate");
});

await step("a finding comes before the confirmation", async () => {
  const dialog = page.getByRole("dialog");
  await go(page, "service?service=client");
  const [before] = await json("service", "inspect", "client");
  await page.getByRole("button", { name: "Scale" }).click();
  await dialog.getByLabel("Replicas").fill("2");
  await dialog.getByText("[forked-data]").waitFor();
  assert.ok(await dialog.getByRole("button", { name: "Scale" }).isDisabled());
  await dialog.getByLabel("Replicas").fill("0");
  await dialog.getByRole("button", { name: "Scale", disabled: false }).waitFor();
  assert.doesNotMatch(await dialog.innerText(), /forked-data/);
  await dialog.getByRole("button", { name: "Cancel" }).click();
  assert.deepEqual((await json("service", "inspect", "client"))[0].Spec, before.Spec);
  assert.doesNotMatch(await netctl("events", "--service=client"), /scale|plan/);

  await create("idle", "true", "--schedule=0 0 29 2 *");
  await netctl("service", "scale", "--detach", "idle=0");
  await go(page, "service?service=idle");
  await page.getByRole("button", { name: "Run now" }).click();
  await dialog.getByRole("alert").getByText("idle").waitFor();
  assert.ok(await dialog.getByRole("button", { name: "Run now" }).isDisabled());
  await dialog.getByRole("button", { name: "Cancel" }).click();
  await netctl("service", "rm", "idle");
});

await step("each role has its rights and no more", async () => {
  const reader = await token("reader", "--role=read");
  const reading = await signIn(reader);
  await reading.getByRole("button", { name: "Scale", disabled: true }).waitFor();
  const scale = { Scale: { Name: "web", Replicas: 0 } };
  assert.equal((await send("api/action", { authorization: `Bearer ${reader}` }, scale)).statusCode, 403);
  assert.equal((await send("api/action", {}, scale)).statusCode, 401);
  assert.equal((await send("", { host: "other.test" })).statusCode, 421);
  await netctl("token", "rm", "reader");
  await shows("Sign in to netd", undefined, reading);
  await (await signIn("wrong")).getByRole("alert").waitFor();
  await shows("needs the role read", undefined, await signIn(await token("catalog", "--role=discover")));
  const operating = await signIn(await token("ann", "--role=operate"));
  await act("Scale", "4", operating);
  await operating.close();
  const viewer = serve("--read-only");
  const viewing = await open(browser, await viewer.link());
  await shows("role read", undefined, viewing);
  await viewing.close();
  viewer.stop();
});

await step("ui_address has its certificate, and a token stays in its tab", async () => {
  const brief = await token("brief", "--role=read", "--expires=1s");
  const answer = await send("", {});
  const served = /** @type {import("node:tls").TLSSocket} */ (answer.socket).getPeerCertificate();
  answer.destroy();
  const configured = new X509Certificate(await readFile(`${process.env.LAB_DIRECTORY}/tls/cert.pem`));
  assert.equal(served.fingerprint256, configured.fingerprint256);
  const inClear = await fetch(REMOTE.replace("https:", "http:")).catch(() => null);
  assert.ok(!inClear?.ok);
  assert.equal((await send("api/view?screen=now", {})).statusCode, 401);

  const secret = await token("bob", "--role=operate");
  const remote = await signIn(secret);
  await shows("role operate", undefined, remote);
  await remote.reload();
  await shows("web.1", "Tasks", remote);
  assert.ok(!remote.url().includes(secret));
  assert.deepEqual(await remote.context().storageState(), { cookies: [], origins: [] });
  const other = await remote.context().newPage();
  await other.goto(REMOTE);
  await shows("Sign in to netd", undefined, other);
  await other.close();

  await remote.getByRole("button", { name: "Sign out" }).click();
  assert.equal(await remote.evaluate(() => sessionStorage.length), 0);
  await remote.getByLabel("Token").fill(brief);
  await remote.keyboard.press("Enter");
  await remote.locator(".login").getByRole("alert").waitFor();
  await remote.close();
});

await step("history is that of netctl, and says who changed what", async () => {
  await eventually(async () => assert.equal((await running("web")).length, 4));
  await go(page, "history?service=web");
  await shows(/token ann: .* web/);
  await eventually(async () => {
    const events = (await json("events", "--service=web")).map((/** @type {PastEvent} */ it) => it.Message);
    const shown = await page.locator(".events .message").allTextContents();
    assert.deepEqual(shown.map((it) => it.replace(/^Warning: /, "")).reverse(), events);
  });
});

await step("a hundred clients that read nothing hold up no other", async () => {
  const headers = { authorization: `Bearer ${await token("crowd", "--role=read")}` };
  const streams = [];
  for (let count = 0; count < 100; count++) streams.push(await send("api/view?screen=services", headers));
  assert.deepEqual([...new Set(streams.map((it) => it.statusCode))], [200]);
  await go(page, "now");
  const task = await killTask("web");
  await shows(new RegExp(`task ${task.Name} on ${task.Node} has failed: .*signal 9`), "Recent events");
  for (const it of streams) it.destroy();
});

await step("a job that has given up is a problem", async () => {
  await create("once", "echo last words; exit 3", "--detach", "--mode=replicated-job", "--restart-condition=none");
  await shows("Job once has failed", "Problems");
  await shows("non-zero exit (3)", "Problems");
  await shows("netctl service logs once", "Problems");
  await shows("last words", "Problems");
  await page.getByRole("link", { name: "Job once has failed" }).click();
  await shows("Task.Restart.Condition", "Specification");
  await page.getByRole("link", { name: "once.1" }).click();
  await shows("exit status 3");
  await netctl("service", "rm", "once");
});

await step("a service that keeps ending with status 0 is a steady problem, with its output", async () => {
  await create("brief", `echo '${HOSTILE}'; sleep 0.5`, "--detach");
  await go(page, "now");
  const title = "The tasks of service brief keep ending";
  await shows(title, "Problems");
  await shows(HOSTILE, "Problems");
  await eventually(async () => assert.equal((await running("brief")).length, 1));
  for (let look = 0; look < 5; look++, await sleep(200)) assert.equal(await page.getByText(title).count(), 1);
  await netctl("service", "rm", "brief");
  await shows("Nothing is wrong");
});

await step("a stack goes back to its previous release, and a log to its first line", async () => {
  const file = `${process.env.LAB_DIRECTORY}/compose.yaml`;
  const deploy = {
    resources: { limits: { memory: "32M" }, reservations: { memory: "8M" } },
    update_config: { monitor: "100ms" },
  };
  for (const release of ["first", "second"]) {
    const app = {
      image: "web:1",
      stop_signal: "KILL",
      command: ["sh", "-c", `echo ${release}; seq 99; sleep 1d`],
      environment: { PASSWORD: `${release}-password` },
      networks: [release],
      deploy,
    };
    await writeFile(file, JSON.stringify({ services: { app }, networks: { [release]: {} } }));
    await netctl("stack", "deploy", "shop", "--file", file);
  }
  await go(page, "nodes");
  await shows("0 CPUs, 8.0 MiB");
  await go(page, "service?service=shop_app");
  await page.getByRole("figure", { name: "Memory" }).getByText("of 32.0 MiB").waitFor();
  await page.getByRole("button", { name: "Older lines" }).click();
  await shows("second", "Logs");
  const [download] = await Promise.all([
    page.waitForEvent("download"),
    page.getByRole("button", { name: "Download" }).click(),
  ]);
  assert.match(await readFile(String(await download.path()), "utf8"), /shop_app.1 second\n/);
  await page.getByRole("link", { name: "shop", exact: true }).click();
  await shows("update the service", "Previous release");
  const preview = page.getByRole("region", { name: "Previous release" });
  assert.match(await preview.getByRole("row", { name: "Task.Command" }).innerText(), /echo second.*echo first/s);
  const variable = preview.getByRole("row", { name: "Task.Environment[PASSWORD]" });
  assert.doesNotMatch(await variable.innerText(), /-password/);
  await variable.getByText("Show").last().click();
  assert.match(await variable.innerText(), /first-password/);
  const reading = await signIn(await token("viewer", "--role=read"));
  await go(reading, "stack?stack=shop");
  await shows(/echo first/, "Previous release", reading);
  await reading.close();
  assert.equal(await act("Roll back"), "netctl stack rollback shop");
  assert.match((await json("service", "inspect", "shop_app"))[0].Spec.Task.Command[2], /first/);
});

await step("volumes without a backup are named, and a scheduled job runs on request", async () => {
  await create("nightly", "exit 4", "--schedule=0 0 29 2 *");
  await go(page, "upkeep");
  await eventually(async () => assert.deepEqual(await rows(2, "Backups"), ["data none"]));
  assert.equal(await act("Run now"), "netctl service run nightly");
  await go(page, "now");
  await shows("Job nightly has failed", "Problems");
  await shows("Volumes without a backup: data");
});

await step("ages advance while nothing changes", async () => {
  const quiet = await open(browser, await server.link());
  await shows(/^Live$/, undefined, quiet);
  // A real backup would take many seconds, so the page reads its time into the server's answer.
  await quiet.addInitScript((time) => {
    const parse = JSON.parse;
    JSON.parse = (text) => parse(text, (key, value) => (key === "Items" ? [{ ...value[0], Last: time }] : value));
  }, new Date().toISOString());
  await quiet.clock.install();
  await go(quiet, "upkeep");
  await quiet.reload();
  await shows("0 minutes ago", "Backups", quiet);
  await quiet.clock.setSystemTime(Date.now() + 3.5 * 3_600_000);
  await quiet.clock.runFor(5000);
  await shows("3 hours ago", "Backups", quiet);
  await quiet.close();
});

await step("the rollback of the stack has finished, and has left nothing behind", async () => {
  await go(page, "stack?stack=shop");
  await shows("There is no earlier good release.", "Previous release");
  assert.equal(await page.getByRole("region", { name: "Previous release" }).locator(".notice").count(), 0);
  assert.doesNotMatch(await netctl("network", "ls"), /shop_second/);
  await go(page, "now");
});

await step("a lost node, a lost quorum and a restart of netd each have their state", async () => {
  await lose("n3");
  await shows("Node n3 is down", "Problems");
  await shows(/node n3 is down: \w/, "Recent events");
  const late = { authorization: `Bearer ${await token("late", "--role=operate")}` };
  await daemon("kill", "n2");
  await shows("No quorum.");
  await shows("Node n2 is down", "Problems");
  const view = await send("api/view?screen=nodes", late);
  view.destroy();
  const restart = await send("api/action", late, { Restart: { Name: "web" } });
  assert.deepEqual([view.statusCode, restart.statusCode], [200, 403]);
  await daemon("kill", "n1");
  await shows("Not live:");
  await daemon("start", "n1");
  await page.getByText("Not live:").waitFor({ state: "detached" });
  await shows(/n2 does not answer: start that manager/, "Problems");
  await shows("Node n2 is down", "Problems");
  assert.doesNotMatch(await page.getByRole("region", { name: "Problems" }).innerText(), /force-new-cluster/);
  await go(page, "nodes");
  await eventually(async () =>
    assert.deepEqual(
      (await rows(3)).filter((row) => /^n2 /.test(row)),
      ["n2 down manager, unreachable"],
    ),
  );
  await daemon("start", "n2");
  await page.getByRole("alert").first().waitFor({ state: "detached" });
  await shows(/^Live$/);
  await go(page, "history?node=n3");
  await shows("node n3 is down");
});

await step("at 1280 pixels each table fits, and the note of a node is in view", async () => {
  await page.setViewportSize({ width: 1280, height: 720 });
  for (const route of ROUTES) {
    await go(page, route);
    await page.locator("[aria-busy]").first().waitFor({ state: "detached" });
    const hidden = await page
      .locator(".scroll:has(table)")
      .evaluateAll((boxes) => boxes.filter((box) => box.scrollWidth > box.clientWidth).length);
    assert.equal(hidden, 0, route);
  }
  await go(page, "nodes");
  await eventually(async () => {
    const [{ Message }] = await json("node", "inspect", "n3");
    assert.ok(Message);
    const box = await page.getByRole("cell", { name: Message, exact: true }).first().boundingBox({ timeout: 1000 });
    assert.ok(box && box.x + box.width <= 1280);
  });
});

await step("a phone has no sideways scrolling", async () => {
  await page.setViewportSize({ width: 360, height: 740 });
  for (const route of ROUTES) {
    await go(page, route);
    await page.locator("[aria-busy]").first().waitFor({ state: "detached" });
    await eventually(async () =>
      assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360, route),
    );
  }
});

await browser.close();
server.stop();
