// One service: its rollout, usage, tasks, logs and events.

import { bytes, command, percent, ports, withoutDigest } from "../format.js";
import { html } from "../html.js";
import { Action, NEEDS_OPERATE } from "../parts/action.js";
import { Badge, Bar, Card, Empty, Facts, NodeLink, StackLink, Time, Warnings } from "../parts/basics.js";
import { CanaryCard } from "../parts/canary.js";
import { RecentEvents } from "../parts/events.js";
import { Routes } from "../parts/http.js";
import { Logs } from "../parts/logs.js";
import { Problems, problemsOf } from "../parts/problems.js";
import { differences, Specification, Values } from "../parts/spec.js";
import { Tasks } from "../parts/tasks.js";
import { Charts, useUsage } from "../parts/usage.js";
import { Replicas } from "./services.js";
import { RunNow } from "./upkeep.js";

const LAST_CHANGE = ["Last change", "Before", "Now"];

/** @param {ScreenProps} props */
export function ServiceScreen({ view, parts, overview, canOperate }) {
  const usage = useUsage(parts.usage?.value?.Tasks);
  const summary = overview.Services.find((it) => it.Name === view.service);
  if (!summary) {
    return html`<h1>${view.service}</h1>
      <div class="card"><${Empty}>There is no such service. Its events remain after a removal.<//></div>
      <${RecentEvents} parts=${parts} view=${view} />`;
  }
  const service = parts.service?.value;
  const share = shares(parts.vip?.value);
  /** @param {(rates: import("../parts/usage.js").Rates) => string} format @returns {(task: Task) => string} */
  const rate = (format) => (task) => {
    const rates = usage.byTask.get(task.ID);
    return rates ? format(rates) : "";
  };
  /** @type {import("../parts/basics.js").Column<Task>[]} */
  const columns = [
    ["Node", (it) => html`<${NodeLink} name=${it.Node} />`],
    ["CPU", rate((it) => percent(it.cpu)), "number wide"],
    ["Memory", rate((it) => bytes(it.memory) + (it.limit ? ` of ${bytes(it.limit)}` : "")), "number wide"],
    ["Share of connections", (it) => it.State === "running" && share(it), "wide"],
  ];
  const labels = Object.entries(service?.Spec.Labels ?? {}).filter(([name]) => !name.startsWith("com.docker.stack."));
  const facts = [
    ["Tasks", html`<${Replicas} service=${summary} />`],
    ["Mode", summary.Mode],
    ["Next run", summary.Schedule?.Next ? html`<${Time} time=${summary.Schedule.Next} />` : ""],
    ["Stack", summary.Stack && html`<${StackLink} name=${summary.Stack} />`],
    ["Image", withoutDigest(summary.Image)],
    ["Published ports", ports(summary.Ports)],
    ["Virtual IPs", service?.Vips.map((it) => it.Address).join(", ") ?? ""],
    ["Labels", labels.length > 0 ? labels.map(([name, value]) => html`<code>${name}=${value}</code> `) : ""],
  ];
  return html`<div class="head">
      <h1>${summary.Name}</h1>
      <${Actions} summary=${summary} service=${service} canOperate=${canOperate} />
    </div>
    <${Problems} all=${problemsOf(overview, [summary])} />
    <div class="card"><${Facts} rows=${facts} /></div>
    ${service?.Update && html`<${Rollout} service=${service} summary=${summary} tasks=${parts.tasks?.value ?? []} />`}
    ${service?.Canary && html`<${CanaryCard} canary=${service.Canary} />`}
    <${Warnings} all=${parts.usage?.error ? [parts.usage.error] : parts.usage?.value?.Warnings} />
    <${Charts} usage=${usage} />
    <${Tasks} part=${parts.tasks} overview=${overview} columns=${columns} />
    <${Routes} parts=${parts} />
    <${Logs} part=${parts.logs} view=${view} />
    ${service && html`<${Specification} spec=${service.Spec} />`}
    <${RecentEvents} parts=${parts} view=${view} />`;
}

/** @param {{summary: ServiceSummary, service?: Service, canOperate: boolean}} props */
function Actions({ summary: { Name: name, Mode, Desired, Schedule }, service, canOperate }) {
  /** @param {boolean} isPossible @param {string} reason */
  const unless = (isPossible, reason) => (canOperate ? (isPossible ? undefined : reason) : NEEDS_OPERATE);
  /** @param {number} replicas */
  const scale = (replicas) => ({
    command: command("service", "scale", "--keep-previous", `${name}=${replicas}`),
    request: { Scale: { Name: name, Replicas: replicas } },
  });
  const restart = () => ({
    command: command("service", "restart", name),
    request: { Restart: { Name: name } },
  });
  const rollBack = () => ({ command: command("service", "rollback", name), request: { Rollback: { Name: name } } });
  const changes = service?.PreviousSpec ? differences(service.PreviousSpec, service.Spec, "") : [];
  const preview = changes.length > 0 && html`<${Values} titles=${LAST_CHANGE} rows=${changes} />`;
  return html`<div class="buttons">
    ${Schedule && html`<${RunNow} name=${name} canOperate=${canOperate} />`}
    <${Action} label="Scale" target=${name} plan=${scale} replicas=${Desired}
      effect="Tasks are started or stopped until this number runs."
      disabled=${unless(Mode === "replicated", "Only a replicated service is scaled")} />
    <${Action} label="Restart" target=${name} plan=${restart}
      effect=${Mode.endsWith("job") ? "The job runs again." : "All tasks are replaced, at the pace of the service's update policy."} disabled=${unless(true, "")} />
    <${Action} label="Roll back" target=${name} plan=${rollBack} preview=${preview}
      effect=${preview ? "It undoes the last change." : "It undoes the last change, which is of nothing that netctl shows."}
      disabled=${unless(Boolean(service?.PreviousSpec), "It has no previous specification")} />
  </div>`;
}

/** @param {{service: Service, summary: ServiceSummary, tasks: Task[]}} props */
function Rollout({ service, summary, tasks }) {
  const { State, Started, Message } = /** @type {NonNullable<Service["Update"]>} */ (service.Update);
  const done = tasks.filter((it) => it.UpToDate && it.State === "running" && it.DesiredState === "running").length;
  const tone = State.endsWith("paused") ? "bad" : done >= summary.Desired ? "good" : "warn";
  const facts = [
    [
      "Up to date",
      html`<span class="meter"><${Bar} value=${done} max=${summary.Desired} tone=${tone} />${done}/${summary.Desired}</span>`,
    ],
    ["Started", html`<${Time} time=${Started} />`],
    ["Message", Message],
  ];
  const changes = service.PreviousSpec ? differences(service.PreviousSpec, service.Spec, "") : [];
  return html`<${Card} title="Rollout" aside=${html`<${Badge} text=${State} />`}>
    <${Facts} rows=${facts} />
    ${changes.length > 0 && html`<${Values} titles=${LAST_CHANGE} rows=${changes} />`}
  <//>`;
}

/** The cell with a task's part of the new connections, as this manager balances them. @param {Values["vip"] | undefined} vip */
function shares(vip) {
  const backends = (vip?.Backends.length ? vip.Backends : vip?.Published) ?? [];
  /** @param {Backend[]} all */
  const sum = (all) => all.reduce((sum, it) => sum + it.Share, 0);
  const total = sum(backends);
  return (/** @type {Task} */ task) => {
    const share = sum(backends.filter((it) => it.Endpoint.includes(task.ID))) / total;
    return (
      total > 0 &&
      html`<span class="meter"><${Bar} value=${share} max=${1} tone="plain" />${percent(100 * share)}</span>`
    );
  };
}
