// One task: its place, addresses, health, end, usage and log.

import { withoutDigest } from "../format.js";
import { html, useMemo } from "../html.js";
import { Await, Badge, Facts, NodeLink, ServiceLink, Time } from "../parts/basics.js";
import { Logs } from "../parts/logs.js";
import { Charts, useUsage } from "../parts/usage.js";

/** @param {ScreenProps} props */
export function TaskScreen({ view, parts, overview }) {
  const [all, health] = [parts.usage?.value?.Tasks, parts.container?.value?.Health];
  const usage = useUsage(useMemo(() => all?.filter((it) => it.ID === view.task), [all]));
  /** @param {Task} task */
  const show = (task) => {
    const isLost =
      task.State === "running" && overview.Nodes.every((it) => it.Name !== task.Node || it.State === "down");
    const runs = task.State === "running" && !isLost;
    const facts = [
      ["State", html`<${Badge} text=${isLost ? "unknown" : task.State} />`],
      ["Since", html`<${Time} time=${task.Since} />`],
      ["Desired state", task.DesiredState],
      ["Health", health && runs ? html`<${Badge} text=${health} />` : ""],
      ["End", task.Exit === null ? "" : task.Exit < 0 ? `signal ${-task.Exit}` : `exit status ${task.Exit}`],
      ["Service", html`<${ServiceLink} name=${task.Service} />`],
      ["Node", html`<${NodeLink} name=${task.Node} />`],
      ["Addresses", task.Networks.map((it) => `${it.Addresses.join(", ")} (${it.Network})`).join("; ")],
      ["Image", withoutDigest(task.Image)],
      ["Command", task.Command.length > 0 ? html`<code>${task.Command.join(" ")}</code>` : ""],
      ["Message", task.Message],
      ["Shell", runs ? html`<code>netctl exec -it ${task.ID} sh</code>` : ""],
    ];
    return html`<h1>${task.Name} <small class="wide">${task.ID}</small></h1>
      ${task.Error && html`<p class="notice bad">${task.Error}</p>`}
      <div class="card"><${Facts} rows=${facts} /></div>
      ${runs && html`<${Charts} usage=${usage} />`}
      <${Logs} part=${parts.logs} view=${view} />`;
  };
  return html`<${Await} part=${parts.task}>${show}<//>`;
}
