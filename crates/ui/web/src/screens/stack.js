// One stack: its services, the way back to its previous release, and its history.

import { command, counted } from "../format.js";
import { html } from "../html.js";
import { Action, NEEDS_OPERATE } from "../parts/action.js";
import { Await, Card, Empty, Table, Warnings } from "../parts/basics.js";
import { RecentEvents } from "../parts/events.js";
import { Problems, problems } from "../parts/problems.js";
import { COLUMNS } from "./services.js";

/** @type {import("../parts/basics.js").Column<StackChange>[]} */
const CHANGES = [
  ["A rollback would", (it) => `${it.Action} the ${it.Kind}`],
  ["Name", (it) => it.Name, "name"],
  ["Settings", (it) => it.Fields.map((it) => html`<code>${it.Path}</code> `), "text"],
];

/** @param {ScreenProps} props */
export function StackScreen({ view, parts, overview, canOperate }) {
  const name = view.stack ?? "";
  const services = overview.Services.filter((it) => it.Stack === name);
  const rollback = parts.stack?.value?.Rollback;
  const plan = () => ({ command: command("stack", "rollback", name), request: { StackRollback: { Name: name } } });
  const effect = [
    `It returns to release ${rollback?.Release}, by ${counted(rollback?.Changes.length ?? 0, "change")}. Volumes keep their data.`,
    ...(rollback?.Warnings ?? []),
  ];
  /** @param {Values["stack"]} stack */
  const previous = ({ Holder, IsUnfinished, ChangedByOthers, Rollback }) => {
    const notes = [
      Holder ? `${Holder} is deploying it` : IsUnfinished && "its last deploy or rollback has not succeeded yet",
      ChangedByOthers.length > 0 && `other clients have changed ${ChangedByOthers.join(", ")}`,
      ...(Rollback?.Failures ?? []),
    ];
    return html`<${Warnings} all=${notes.filter(Boolean)} />
      ${Rollback ? html`<${Table} rows=${Rollback.Changes} columns=${CHANGES} id=${JSON.stringify} />` : html`<${Empty}>It has none.<//>`}`;
  };
  return html`<div class="head">
      <h1>${name} <small>stack</small></h1>
      <${Action} label="Roll back" target=${name} plan=${plan} effect=${effect.join(" ")}
        disabled=${canOperate ? (rollback ? undefined : "It has no previous release") : NEEDS_OPERATE} />
    </div>
    <${Problems} all=${problems(overview).filter((it) => it.service?.Stack === name)} />
    <${Card} title="Services"><${Table} rows=${services} columns=${COLUMNS} id=${(/** @type {ServiceSummary} */ it) => it.Name} /><//>
    <${Card} title="Previous release"><${Await} part=${parts.stack}>${previous}<//><//>
    <${RecentEvents} parts=${parts} view=${view} />`;
}
