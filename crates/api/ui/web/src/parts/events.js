// A list of past events, the newest first.

import { html } from "../html.js";
import { link } from "../route.js";
import { Await, Card, Empty, NodeLink, ServiceLink, Time, usePaged, Warnings } from "./basics.js";

/** @param {{events: PastEvent[], view: View}} props */
export function Events({ events, view }) {
  const [shown, more] = usePaged([...events].reverse());
  if (events.length === 0) return html`<${Empty}>No events.<//>`;
  /** @param {PastEvent} event */
  const item = (event) => html`<li class=${event.IsWarning ? "warning" : ""}>
    <${Time} time=${event.Time} />
    <span class="message">${event.IsWarning && html`<span class="hidden">Warning: </span>`}${event.Message}</span>
    <span class="links wide">
      ${event.Service && !view.service && html`<${ServiceLink} name=${event.Service} />`}
      ${event.Node && !view.node && html`<${NodeLink} name=${event.Node} />`}
    </span>
  </li>`;
  return html`<ol class="events">${shown.map(item)}</ol>${more}`;
}

/** The latest events of a screen's object. @param {{parts: Parts, view: View}} props */
export function RecentEvents({ parts, view }) {
  const all = html`<a href=${link("history", { service: view.service, node: view.node, stack: view.stack })}>All events</a>`;
  /** @param {Values["history"]} history */
  const list = (history) =>
    html`<${Warnings} all=${history.Warnings} /><${Events} events=${history.Events} view=${view} />`;
  return html`<${Card} title="Recent events" aside=${all}><${Await} part=${parts.history}>${list}<//><//>`;
}
