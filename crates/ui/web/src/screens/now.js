// What is wrong now.

import { command, count, counted } from "../format.js";
import { html } from "../html.js";
import { Card, usePaged } from "../parts/basics.js";
import { RecentEvents } from "../parts/events.js";
import { link } from "../route.js";
import { isJob } from "./services.js";

/** @typedef {{tone: Tone, title: string, reason: string, href?: string, remedy?: string}} Problem */

/** The problems of nodes and services, the serious ones first. @param {Overview} overview @returns {Problem[]} */
export function problems({ HasQuorum, Nodes, Services }) {
  /** @type {Problem[]} */
  const all = [];
  if (!HasQuorum) {
    const lost = Nodes.filter((it) => it.ManagerStatus === "unreachable").map((it) => it.Name);
    const reason = `More than half of the managers have to run and reach each other. Start ${lost.join(", ") || "them"} again. Only if they are lost for good:`;
    all.push({
      tone: "bad",
      title: "The managers have no quorum",
      reason,
      remedy: "netctl cluster init --force-new-cluster",
    });
  }
  for (const { Name, State, Message: reason, ManagerStatus } of Nodes) {
    const href = link("node", { node: Name });
    if (State !== "ready") {
      all.push({
        tone: "bad",
        title: `Node ${Name} is ${State === "down" ? "down" : "not ready"}`,
        reason,
        href,
        remedy: command("node", "inspect", Name),
      });
    } else if (ManagerStatus === "unreachable") {
      all.push({ tone: "bad", title: `Manager ${Name} is unreachable`, reason, href });
    } else if (reason) {
      all.push({ tone: "warn", title: `Node ${Name} has a problem`, reason, href });
    }
  }
  for (const service of Services) {
    const { Name, Running, Desired, Update, RecentFailures, Reason, Remedy: remedy } = service;
    /** @param {Tone} tone @param {string} title @param {string} reason */
    const add = (tone, title, reason) =>
      all.push({ tone, title, reason, remedy, href: link("service", { service: Name }) });
    if (Update.endsWith("paused")) {
      add("bad", `The ${Update === "paused" ? "update" : "rollback"} of ${Name} is paused`, Reason);
    } else if (Running < Desired) {
      const title = isJob(service)
        ? `The job ${Name} is incomplete`
        : `${Name} runs ${Running} of ${counted(Desired, "task")}`;
      add(Running === 0 ? "bad" : "warn", title, Reason);
    } else if (service.Mode === "global" && Desired === 0 && Reason) {
      add("warn", `${Name} runs on no node`, Reason);
    } else if (RecentFailures > 0) {
      add("warn", `${counted(RecentFailures, "task")} of ${Name} failed in the last ten minutes`, Reason);
    }
  }
  return all.sort((one, other) => one.tone.localeCompare(other.tone));
}

/** @param {ScreenProps} props */
export function Now({ view, parts, overview }) {
  const { Nodes, Services, Manager } = overview;
  const own = (parts.status?.value?.Problems ?? []).map((it) => ({
    tone: /** @type {Tone} */ ("warn"),
    title: `${Manager}: ${it.Message}`,
    reason: it.Needed && `Needed: ${it.Needed}`,
  }));
  const [shown, more] = usePaged([...problems(overview), ...own]);
  const managers = Nodes.filter((it) => it.ManagerStatus);
  const reachable = managers.filter((it) => ["leader", "reachable"].includes(it.ManagerStatus));
  /** @param {(service: ServiceSummary) => number} value */
  const sum = (value) => Services.reduce((sum, it) => sum + value(it), 0);
  /** @param {string} title @param {string} screen @param {number | undefined} value @param {number} total */
  const tile = (
    title,
    screen,
    value,
    total,
  ) => html`<a class="card tile ${value === total ? "" : "short"}" href=${link(screen)}>
    <span class="muted">${title}</span>
    <span><b>${value === undefined ? "?" : count(value)}</b> <span class="muted">of ${count(total)}</span></span>
  </a>`;
  /** @param {Problem} it */
  const item = (it) => html`<li class=${it.tone}>
    <b>${it.href ? html`<a href=${it.href}>${it.title}</a>` : it.title}</b><span class="muted">${it.reason} ${it.remedy && html`<code>${it.remedy}</code>`}</span>
  </li>`;
  return html`<h1>Now</h1>
    <div class="grid tiles">
      ${tile("Nodes ready", "nodes", Nodes.filter((it) => it.State === "ready").length, Nodes.length)}
      ${tile("Managers reachable", "nodes", overview.HasQuorum ? reachable.length : undefined, managers.length)}
      ${tile(
        "Services complete",
        "services",
        sum((it) => Number(it.Running >= it.Desired)),
        Services.length,
      )}
      ${tile(
        "Tasks running",
        "services",
        sum((it) => (isJob(it) ? 0 : Math.min(it.Running, it.Desired))),
        sum((it) => (isJob(it) ? 0 : it.Desired)),
      )}
    </div>
    <${Card} title="Problems">
      <ul class="problems" aria-live="polite">
        ${shown.map(item)}
        ${shown.length === 0 && item({ tone: "good", title: "Nothing is wrong", reason: "All nodes are ready, and all services run their tasks." })}
      </ul>
      ${more}
    <//>
    <${RecentEvents} parts=${parts} view=${view} />`;
}
