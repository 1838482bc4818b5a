// All services, by stack.

import { counted, ports, withoutDigest } from "../format.js";
import { html, useState } from "../html.js";
import { Badge, Bar, Empty, ServiceLink, Table } from "../parts/basics.js";
import { link } from "../route.js";

/** @param {ServiceSummary} service */
export const isJob = (service) => service.Mode.endsWith("job");

/** @param {ServiceSummary} service @returns {Tone} */
export function health({ Running, Desired }) {
  if (Desired === 0) return "plain";
  return Running >= Desired ? "good" : Running > 0 ? "warn" : "bad";
}

/** The state of a scheduled job in a word. @param {JobSchedule} it */
const lastRun = (it) =>
  it.RunningSince ? "running" : it.Last ? (it.Last.ExitCode ? "failed" : "succeeded") : "scheduled";

/** @param {{service: ServiceSummary}} props */
export const Replicas = ({ service: it }) =>
  it.Schedule
    ? html`<${Badge} text=${lastRun(it.Schedule)} />`
    : isJob(it)
      ? html`<${Badge} text="job ${it.Running}/${it.Desired}" tone=${it.Running < it.Desired ? "bad" : "plain"} />`
      : html`<span class="meter"><${Bar} value=${it.Running} max=${it.Desired} tone=${health(it)} />${it.Running}/${it.Desired}</span>`;

/** @type {import("../parts/basics.js").Column<ServiceSummary>[]} */
export const COLUMNS = [
  ["Service", (it) => html`<${ServiceLink} name=${it.Name} />`, "name"],
  ["Tasks", (it) => html`<${Replicas} service=${it} />`],
  ["Image", (it) => withoutDigest(it.Image) || html`<span class="muted">host command</span>`, "wide name"],
  ["Published ports", (it) => ports(it.Ports), "wide"],
  [
    "Note",
    (it) => html`${it.Update && it.Update !== "completed" && html`<${Badge} text=${it.Update} />`} ${it.Reason}`,
    "text",
  ],
];

/** @param {ScreenProps} props */
export function Services({ overview: { Services } }) {
  const [filter, setFilter] = useState("");
  const rows = Services.filter((it) => `${it.Name} ${it.Stack} ${it.Image}`.toLowerCase().includes(filter));
  rows.sort((one, other) => Number(!one.Stack) - Number(!other.Stack) || one.Stack.localeCompare(other.Stack));
  /** @param {{currentTarget: HTMLInputElement}} event */
  const type = (event) => setFilter(event.currentTarget.value.trim().toLowerCase());
  /** @param {ServiceSummary} it */
  const stack = (it) => (it.Stack ? `Stack ${it.Stack}` : "Without a stack");
  /** @param {ServiceSummary} it */
  const stackLink = (it) => it.Stack && link("stack", { stack: it.Stack });
  const none =
    Services.length === 0
      ? html`<${Empty} command="netctl stack deploy NAME">There are no services yet. Deploy a Compose file:<//>`
      : html`<${Empty}>No service matches.<//>`;
  return html`<div class="head">
      <h1>Services <small>${counted(rows.length, "service")}</small></h1>
      <input type="search" aria-label="Filter services" placeholder="Name, stack or image" onInput=${type} />
    </div>
    <div class="card">
      ${rows.length === 0 ? none : html`<${Table} rows=${rows} columns=${COLUMNS} group=${stack} groupLink=${stackLink} id=${(/** @type {ServiceSummary} */ it) => it.Name} />`}
    </div>`;
}
