// One stack: its services, the way back to its previous release, and its history.

import { command, counted } from "../format.js";
import { html } from "../html.js";
import { Action, NEEDS_OPERATE } from "../parts/action.js";
import { Await, Card, Empty, Table, Warnings } from "../parts/basics.js";
import { RecentEvents } from "../parts/events.js";
import { Problems, problemsOf } from "../parts/problems.js";
import { asText, Values } from "../parts/spec.js";
import { COLUMNS } from "./services.js";

/** @param {ScreenProps} props */
export function StackScreen({ view, parts, overview, canOperate }) {
  const name = view.stack ?? "";
  const services = overview.Services.filter((it) => it.Stack === name);
  const rollback = parts.stack?.value?.Rollback;
  const plan = () => ({ command: command("stack", "rollback", name), request: { StackRollback: { Name: name } } });
  const effect = `It returns to release ${rollback?.Release}, by ${counted(rollback?.Changes.length ?? 0, "change")}. Volumes keep their data.`;
  const preview = rollback && rollback.Changes.length > 0 && html`<${Changes} all=${rollback.Changes} />`;
  /** @param {Values["stack"]} stack */
  const previous = (stack) => {
    const notes = [
      progress(stack),
      stack.ChangedByOthers.length > 0 && `other clients have changed ${stack.ChangedByOthers.join(", ")}`,
      ...(stack.Rollback?.Failures ?? []),
    ];
    const none = stack.Rollback ? "A rollback would change nothing." : "There is no earlier good release.";
    return html`<${Warnings} all=${notes.filter(Boolean)} />${preview || html`<${Empty}>${none}<//>`}`;
  };
  return html`<div class="head">
      <h1>${name} <small>stack</small></h1>
      <${Action} label="Roll back" target=${name} plan=${plan} effect=${effect} preview=${preview}
        disabled=${canOperate ? (rollback ? undefined : "It has no previous release") : NEEDS_OPERATE} />
    </div>
    <${Problems} all=${problemsOf(overview, services)} />
    <${Card} title="Services"><${Table} rows=${services} columns=${COLUMNS} id=${(/** @type {ServiceSummary} */ it) => it.Name} /><//>
    <${Card} title="Previous release"><${Await} part=${parts.stack}>${previous}<//><//>
    <${RecentEvents} parts=${parts} view=${view} />`;
}

/** The state of a deploy or rollback that has no good outcome; empty without one. @param {Values["stack"]} stack */
function progress({ Holder, IsUnfinished, Releases }) {
  if (Holder) return `${Holder} is deploying it`;
  if (!IsUnfinished) return "";
  const current = Releases?.find((release) => release.IsCurrent);
  if (!current) return "its last deploy or rollback has not finished";
  const name = `release ${current.Number}`;
  // Only a rollback returns to a release that has been good.
  if (["good", "undone"].includes(current.Outcome))
    return `the rollback to ${name} is under way, until all its tasks run`;
  return current.Outcome === "failed" ? `${name} has failed: ${current.Reason}` : `${name} is ${current.Outcome}`;
}

/** Each object that a rollback changes, with its present and its restored values. @param {{all: StackChange[]}} props */
function Changes({ all }) {
  /** @param {StackChange} change */
  const item = ({ Action: verb, Kind, Name, Fields }) => {
    const rows = Fields.map((field) => [field.Path, asText(field.Old), asText(field.New)]);
    return html`<li key="${Kind} ${Name}">
      <p>A rollback would ${verb} the ${Kind} <b>${Name}</b>.</p>
      ${rows.length > 0 && html`<${Values} titles=${["Setting", "Now", "After the rollback"]} rows=${rows} />`}
    </li>`;
  };
  return html`<ul class="changes">${all.map(item)}</ul>`;
}
