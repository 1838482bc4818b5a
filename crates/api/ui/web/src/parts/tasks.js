// The tasks of a service or a node, each with the reason for its state.

import { html, useState } from "../html.js";
import { link } from "../route.js";
import { Await, Badge, Card, Empty, Table, Time } from "./basics.js";

const ENDED = ["complete", "shutdown", "failed", "rejected", "orphaned", "remove"];

/** @param {{part?: Part<Task[]>, overview: Overview, columns: import("./basics.js").Column<Task>[]}} props */
export function Tasks({ part, overview, columns }) {
  const [showsAll, setShowsAll] = useState(false);
  const down = new Set(overview.Nodes.filter((it) => it.State === "down").map((it) => it.Name));
  /** The last report of a node that is down says nothing about now. @param {Task} task */
  const isLost = (task) => down.has(task.Node) && !ENDED.includes(task.State);
  /** @param {Task} task */
  const reason = (task) => {
    const check = task.Message.startsWith("the last health check") ? `: ${task.Message}` : "";
    return isLost(task) ? "its node is down" : task.Error + check;
  };
  /** @type {import("./basics.js").Column<Task>[]} */
  const all = [
    [
      "Task",
      (it) =>
        it.Service ? html`<a href=${link("task", { service: it.Service, task: it.ID })}>${it.Name}</a>` : it.Name,
      "name",
    ],
    [
      "State",
      (it) =>
        html`<${Badge} text=${isLost(it) ? "unknown" : it.State} tone=${it.State === "ready" ? "warn" : undefined} />`,
    ],
    ["Since", (it) => html`<${Time} time=${it.Since} />`, "wide"],
    ...columns,
    ["Reason", reason, "text"],
  ];
  /** @param {Task[]} tasks */
  const table = (tasks) => {
    const rows = tasks.filter((it) => showsAll || !["shutdown", "remove"].includes(it.State));
    return rows.length === 0
      ? html`<${Empty}>No tasks.<//>`
      : html`<${Table} rows=${rows} columns=${all} id=${(/** @type {Task} */ it) => it.ID} />`;
  };
  const choice = html`<label class="check">
    <input type="checkbox" checked=${showsAll} onChange=${() => setShowsAll(!showsAll)} /> Show stopped
  </label>`;
  return html`<${Card} title="Tasks" aside=${choice}><${Await} part=${part}>${table}<//><//>`;
}
