// The history of the cluster.

import { command } from "../format.js";
import { html, useState } from "../html.js";
import { Await, Warnings } from "../parts/basics.js";
import { Events } from "../parts/events.js";
import { link } from "../route.js";

/** @param {ScreenProps} props */
export function History({ view, parts, overview }) {
  const [filter, setFilter] = useState("");
  const { service, node, stack } = view;
  const warnings = view.warnings === "true";
  /** @param {Omit<View, "screen">} change */
  const go = (change) =>
    location.assign(link("history", { service, node, stack, warnings: warnings ? "true" : "", ...change }));
  /** @param {"service" | "node"} kind @param {{Name: string}[]} objects */
  const choice = (kind, objects) => {
    // The chosen one may have been removed.
    const names = new Set([view[kind], ...objects.map((it) => it.Name)].filter(Boolean));
    /** @param {{currentTarget: HTMLSelectElement}} event */
    const choose = (event) => go({ [kind]: event.currentTarget.value });
    return html`<select aria-label="Only one ${kind}" value=${view[kind]} onChange=${choose}>
      <option value="">All ${kind}s</option>${[...names].map((it) => html`<option value=${it}>${it}</option>`)}
    </select>`;
  };
  /** @param {{currentTarget: HTMLInputElement}} event */
  const type = (event) => setFilter(event.currentTarget.value.toLowerCase());
  const options = [
    stack ? ["--stack", stack] : [],
    service ? ["--service", service] : [],
    node ? ["--node", node] : [],
    warnings ? ["--warnings"] : [],
  ];
  /** @param {Values["history"]} history */
  const list = ({ Events: events, Warnings: missing, HasMore }) => html`<${Warnings} all=${missing} />
    <${Events} view=${view} events=${events.filter((it) => it.Message.toLowerCase().includes(filter))} />
    ${HasMore && html`<p class="empty">These are the newest ${events.length}. For older ones: <code>${command("events", ...options.flat(), "--limit", "10000")}</code></p>`}`;
  return html`<div class="head">
      <h1>History ${stack && html`<small>of the stack ${stack}</small>`}</h1>
      <div class="buttons">
        <label class="check">
          <input type="checkbox" checked=${warnings} onChange=${() => go({ warnings: warnings ? "" : "true" })} /> Only warnings
        </label>
        ${choice("service", overview.Services)}${choice("node", overview.Nodes)}
        <input type="search" aria-label="Filter events" placeholder="Filter" onInput=${type} />
      </div>
    </div>
    <div class="card"><${Await} part=${parts.history}>${list}<//></div>`;
}
