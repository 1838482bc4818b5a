// What is wrong now.

import { count } from "../format.js";
import { html } from "../html.js";
import { RecentEvents } from "../parts/events.js";
import { Problems } from "../parts/problems.js";
import { link } from "../route.js";
import { isJob } from "./services.js";

/** @param {ScreenProps} props */
export function Now({ view, parts, overview }) {
  const { Nodes, Services } = overview;
  const unsaved = overview.Backups.Items.filter((it) => it.Node && it.State === "none").map((it) => it.Name);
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
    <${Problems} all=${overview.Problems} isWhole />
    ${unsaved.length > 0 && html`<p class="notice warn">Volumes without a backup: ${unsaved.slice(0, 10).join(", ")}. <a href=${link("upkeep")}>See the backups</a></p>`}
    <${RecentEvents} parts=${parts} view=${view} />`;
}
