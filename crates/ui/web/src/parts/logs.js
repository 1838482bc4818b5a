// The merged log of a service's tasks.

import { html, useLayoutEffect, useRef, useState } from "../html.js";
import { Await, Card, Empty, Time } from "./basics.js";

/** Colours and other control sequences of terminals. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: it removes them
const ESCAPES = /\u001b\[[0-9;?]*[A-Za-z]/g;

/** @param {{part: Parts["logs"]}} props */
export function Logs({ part }) {
  const [filter, setFilter] = useState("");
  const box = useRef(/** @type {HTMLDivElement | null} */ (null));
  // It follows the end until the reader scrolls up.
  const follows = useRef(true);
  useLayoutEffect(() => {
    if (follows.current) box.current?.scrollTo(0, box.current.scrollHeight);
  });
  /** @param {{currentTarget: HTMLDivElement}} event */
  const scroll = ({ currentTarget: it }) => {
    follows.current = it.scrollHeight - it.scrollTop - it.clientHeight < 24;
  };
  /** @param {{currentTarget: HTMLInputElement}} event */
  const type = (event) => setFilter(event.currentTarget.value.toLowerCase());
  /** @param {LogEvent} it */
  const line = (it) =>
    it.Text === undefined
      ? html`<div class="missing">${it.message}</div>`
      : html`<div class=${it.Stream}><${Time} time=${it.Time} /> <b>${it.Task}</b> ${it.Text.replace(ESCAPES, "").trimEnd()}</div>`;
  /** @param {LogEvent[]} all */
  const lines = (all) => {
    const shown = all.filter((it) => `${it.Task} ${it.Text ?? it.message}`.toLowerCase().includes(filter));
    return shown.length === 0
      ? html`<${Empty}>${all.length > 0 ? "No line matches." : "Its tasks have written nothing yet."}<//>`
      : html`<div class="log" role="log" aria-live="off" tabindex="0" ref=${box} onScroll=${scroll}>${shown.map(line)}</div>`;
  };
  const search = html`<input type="search" aria-label="Filter the log" placeholder="Filter" onInput=${type} />`;
  return html`<${Card} title="Logs" aside=${search}><${Await} part=${part}>${lines}<//><//>`;
}
