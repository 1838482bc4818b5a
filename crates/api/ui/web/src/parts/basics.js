// Small components that all screens use.

import { ago, clock, count } from "../format.js";
import { html, useState } from "../html.js";
import { link } from "../route.js";

/** Rows that a list shows at first, and adds with each click. */
const PAGE = 100;

/** @type {Record<string, Tone>} */
const TONES = {
  ready: "good",
  running: "good",
  completed: "good",
  deliver: "good",
  ok: "good",
  succeeded: "good",
  healthy: "good",
  unhealthy: "bad",
  overdue: "bad",
  lost: "bad",
  none: "warn",
  down: "bad",
  failed: "bad",
  rejected: "bad",
  orphaned: "bad",
  unreachable: "bad",
  paused: "bad",
  rollback_paused: "bad",
  refuse: "bad",
  drop: "bad",
  unknown: "warn",
  pending: "warn",
  drain: "warn",
  pause: "warn",
  updating: "warn",
  rollback_started: "warn",
};

/** @param {{text: string, tone?: Tone}} props */
export const Badge = ({ text, tone }) =>
  html`<span class="badge ${tone ?? TONES[text] ?? "plain"}">${text.replaceAll("_", " ")}</span>`;

/** @param {{title: string, aside?: unknown, children: unknown}} props */
export const Card = ({ title, aside, children }) =>
  html`<section class="card" aria-label=${title}><div class="head"><h2>${title}</h2>${aside}</div>${children}</section>`;

/** @param {{children: unknown, command?: string}} props */
export const Empty = ({ children, command }) =>
  html`<div class="empty"><p>${children}</p>${command && html`<pre class="command">${command}</pre>`}</div>`;

/** @param {{rows: [string, unknown][]}} props */
export const Facts = ({ rows }) =>
  html`<dl class="facts">
    ${rows.map(([name, value]) => value !== "" && html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}
  </dl>`;

/** @param {{time: string}} props */
export const Time = ({ time }) => html`<time datetime=${time} title=${time}>${clock(time)}</time>`;

/** @param {{time: string}} props */
export const Age = ({ time }) => html`<time datetime=${time} title=${time}>${ago(time)}</time>`;

/** @param {{name: string}} props */
export const ServiceLink = ({ name }) => html`<a href=${link("service", { service: name })}>${name}</a>`;

/** @param {{name: string}} props */
export const NodeLink = ({ name }) => (name ? html`<a href=${link("node", { node: name })}>${name}</a>` : "–");

/** @param {{name: string}} props */
export const StackLink = ({ name }) => html`<a href=${link("stack", { stack: name })}>${name}</a>`;

/** @param {{value: number, max: number, tone: Tone}} props */
export const Bar = ({ value, max, tone }) =>
  html`<span class="bar ${tone}"><span style=${{ width: `${max ? Math.min(100, (100 * value) / max) : 0}%` }} /></span>`;

/** @param {{all?: string[]}} props */
export const Warnings = ({ all = [] }) =>
  all.length > 0 &&
  html`<p class="notice warn">${all.slice(0, 3).join("; ")}${all.length > 3 && `; ${all.length - 3} more`}</p>`;

/**
 * Shows a part once it has arrived. After an error its last value stays, below the error.
 * @template T
 * @param {{part?: Part<T>, children: (value: T) => unknown}} props
 */
export function Await({ part, children }) {
  if (!part) return html`<p class="empty" aria-busy="true">Loading…</p>`;
  return html`${part.error && html`<p class="notice bad" role="alert">${part.error}</p>`}
  ${part.value !== undefined && children(part.value)}`;
}

/**
 * The first rows of a list, and the button for more.
 * @template T
 * @param {T[]} rows
 * @returns {[T[], unknown]}
 */
export function usePaged(rows) {
  const [shown, setShown] = useState(PAGE);
  const more = html`<button class="more" onClick=${() => setShown(shown + PAGE)}>
    Show more (${count(rows.length - shown)} left)
  </button>`;
  return [rows.slice(0, shown), rows.length > shown && more];
}

/**
 * A column has a title, the cell of a row, and classes: `number`, `name` to break anywhere, `phrase` to break at spaces,
 * `text` for sentences, `wide` to leave it out on a phone.
 * @template T
 * @typedef {[string, (row: T) => unknown, string?]} Column
 */

/**
 * A `note` has a line of its own below its row, for a table whose columns leave no room for sentences.
 * @template T
 * @param {{rows: T[], columns: Column<T>[], id: (row: T) => string, note?: (row: T) => string, group?: (row: T) => string, groupLink?: (row: T) => string}} props
 */
export function Table({ rows, columns, id, note, group, groupLink }) {
  const [shown, more] = usePaged(rows);
  const body = shown.flatMap((row, index) => {
    const [title, before] = [group?.(row), shown[index - 1]];
    const starts = title !== undefined && (before === undefined || group?.(before) !== title);
    const href = groupLink?.(row);
    const heading = html`<tr key=${`group ${title}`} class="group"><th colspan=${columns.length} scope="colgroup">${href ? html`<a href=${href}>${title}</a>` : title}</th></tr>`;
    const cells = columns.map(([, cell, kind]) => html`<td class=${kind}>${cell(row)}</td>`);
    const text = note?.(row);
    const below = text
      ? [html`<tr key=${`note ${id(row)}`} class="note"><td colspan=${columns.length}>${text}</td></tr>`]
      : [];
    return [...(starts ? [heading] : []), html`<tr key=${id(row)}>${cells}</tr>`, ...below];
  });
  return html`<div class="scroll"><table>
      <thead><tr>${columns.map(([title, , kind]) => html`<th class=${kind} scope="col">${title}</th>`)}</tr></thead>
      <tbody>${body}</tbody>
    </table></div>${more}`;
}
