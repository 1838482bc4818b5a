// One node: its tasks, volumes and events.

import { bytes, command } from "../format.js";
import { html } from "../html.js";
import { Action, NEEDS_OPERATE } from "../parts/action.js";
import { Await, Card, Empty, Facts, ServiceLink, Table, Time } from "../parts/basics.js";
import { RecentEvents } from "../parts/events.js";
import { Tasks } from "../parts/tasks.js";
import { Charts, useUsage } from "../parts/usage.js";
import { diskUse, NodeState, reserved, role, size } from "./nodes.js";

/** @type {import("../parts/basics.js").Column<Volume>[]} */
const VOLUMES = [
  ["Volume", (it) => it.Name, "name"],
  ["Services", (it) => it.Services.map((name) => html`<${ServiceLink} name=${name} /> `)],
  ["Note", (it) => (it.Move ? `moves to ${it.Move.To}: ${it.Move.State}` : it.Error), "text"],
];
/** @type {import("../parts/basics.js").Column<Task>[]} */
const TASKS = [["Service", (it) => it.Service && html`<${ServiceLink} name=${it.Service} />`, "wide name"]];

/** @param {ScreenProps} props */
export function NodeScreen({ view, parts, overview, canOperate }) {
  const usage = useUsage(parts.usage?.value?.Tasks);
  const node = overview.Nodes.find((it) => it.Name === view.node);
  const events = html`<${RecentEvents} parts=${parts} view=${view} />`;
  if (!node) return html`<h1>${view.node}</h1><div class="card"><${Empty}>There is no such node.<//></div>${events}`;
  const [label, availability, effect] =
    node.Spec.Availability === "active"
      ? ["Drain", "drain", "Its tasks move to other nodes, with the volumes that it owns. It gets no new ones."]
      : ["Activate", "active", "It takes tasks again. Those that run elsewhere stay there."];
  const plan = () => ({
    command: command("node", "update", "--availability", availability, node.Name),
    request: { Availability: { Name: node.Name, Availability: availability } },
  });
  const labels = Object.entries(node.Spec.Labels).map(([name, value]) => html`<code>${name}=${value}</code> `);
  const facts = [
    ["State", html`<${NodeState} node=${node} />`],
    ["Since", html`<${Time} time=${node.Since} />`],
    ["Role", role(node)],
    ["Address", node.Address],
    ["Size", size(node)],
    ["Reserved", reserved(node)],
    ["Disk", node.Disk ? `${diskUse(node)} used, ${bytes(node.Disk.FreeBytes)} free` : ""],
    ["Version", node.EngineVersion],
    ["Labels", labels.length > 0 ? labels : ""],
  ];
  /** @param {Values["work"]} work */
  const volumes = ({ Volumes }) =>
    Volumes.length === 0
      ? html`<${Empty}>It owns no volume of a service.<//>`
      : html`<${Table} rows=${Volumes} columns=${VOLUMES} id=${(/** @type {Volume} */ it) => it.Name} />`;
  const tasks = parts.work && { error: parts.work.error, value: parts.work.value?.Tasks };
  return html`<div class="head">
      <h1>${node.Name}</h1>
      <${Action} key=${label} ...${{ label, effect, plan }} target=${node.Name} disabled=${canOperate ? undefined : NEEDS_OPERATE} />
    </div>
    ${node.Message && html`<p class="notice ${node.State === "ready" ? "warn" : "bad"}">${node.Message}</p>`}
    <div class="card"><${Facts} rows=${facts} /></div>
    <${Charts} usage=${usage} limit=${node.MemoryBytes} />
    <${Tasks} part=${tasks} overview=${overview} columns=${TASKS} />
    <${Card} title="Volumes"><${Await} part=${parts.work}>${volumes}<//><//>
    ${events}`;
}
