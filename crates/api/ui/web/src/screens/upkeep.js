// Backups and scheduled jobs.

import { bytes, command } from "../format.js";
import { html } from "../html.js";
import { Action, NEEDS_OPERATE } from "../parts/action.js";
import {
  Age,
  Await,
  Badge,
  Card,
  Empty,
  Facts,
  NodeLink,
  ServiceLink,
  Table,
  Time,
  Warnings,
} from "../parts/basics.js";
import { Replicas } from "./services.js";

/** @type {import("../parts/basics.js").Column<BackupItem>[]} */
const BACKUPS = [
  ["Volume", (it) => it.Name, "name"],
  ["State", (it) => html`<${Badge} text=${it.State} />`],
  ["Last backup", (it) => (it.Last ? html`<${Age} time=${it.Last} />` : "–")],
  ["Node", (it) => html`<${NodeLink} name=${it.Node} />`, "wide"],
  ["Size", (it) => it.Last && bytes(it.Bytes), "number wide"],
  ["Pause", (it) => it.Last && `${it.PauseMs} ms`, "number wide"],
  ["Note", (it) => html`${it.Message} ${it.Remedy && html`<code>${it.Remedy}</code>`}`, "text"],
];

/** @param {string | null | undefined} time */
const when = (time) => (time ? html`<${Time} time=${time} />` : "–");
/** @param {{Name: string}} row */
const id = (row) => row.Name;

/** @param {ScreenProps} props */
export function Upkeep({ parts, overview, canOperate }) {
  const jobs = overview.Services.filter((it) => it.Schedule);
  /** @type {import("../parts/basics.js").Column<ServiceSummary>[]} */
  const columns = [
    ["Job", (it) => html`<${ServiceLink} name=${it.Name} />`, "name"],
    ["State", (it) => html`<${Replicas} service=${it} />`],
    ["Schedule", (it) => html`<code>${it.Schedule?.Expression}</code> ${it.Schedule?.TimeZone}`, "wide"],
    ["Last end", (it) => when(it.Schedule?.Last?.Ended), "wide"],
    ["Next run", (it) => when(it.Schedule?.Next)],
    ["Action", (it) => html`<${RunNow} name=${it.Name} canOperate=${canOperate} />`, "wide"],
  ];
  const none = html`<${Empty} command="netctl service create --name NAME --schedule '30 2 * * *' --image IMAGE">There are none. To create one:<//>`;
  return html`<h1>Upkeep</h1>
    <${Card} title="Backups"><${Await} part=${parts.backups}>${backups}<//><//>
    <${Card} title="Scheduled jobs">${jobs.length > 0 ? html`<${Table} rows=${jobs} columns=${columns} id=${id} />` : none}<//>`;
}

/** @param {BackupStatus} status */
function backups({ Spec, Next, Items, Warnings: warnings }) {
  const facts = Spec && [
    ["Repository", Spec.Repository],
    ["Schedule", `${Spec.Schedule} (${Spec.TimeZone})`],
    ["Next", when(Next)],
  ];
  const none = html`<${Empty} command="netctl backup enable --repository LOCATION --password-secret SECRET">Backups are not enabled. To enable them:<//>`;
  const rows = Items.filter((item) => item.State !== "empty");
  return html`<${Warnings} all=${warnings} />
    ${facts ? html`<${Facts} rows=${facts} />` : none}
    ${rows.length > 0 && html`<${Table} rows=${rows} columns=${BACKUPS} id=${id} />`}`;
}

/** @param {{name: string, canOperate: boolean}} props */
export function RunNow({ name, canOperate }) {
  const plan = () => ({ command: command("service", "run", name), request: { Run: { Name: name } } });
  return html`<${Action} label="Run now" target=${name} plan=${plan} effect="One run starts. The schedule stays as it is."
    disabled=${canOperate ? undefined : NEEDS_OPERATE} />`;
}
