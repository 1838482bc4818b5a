// The merged log of a service's tasks.

import { explain, pastLog } from "../api.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../html.js";
import { Await, Card, Empty, Time } from "./basics.js";

/** Colours and other control sequences of terminals. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: it removes them
const ESCAPES = /\u001b\[[0-9;?]*[A-Za-z]/g;

/** Older lines of each task: at the first click, and at most. A download has all. */
const [FIRST_TAIL, MAX_TAIL] = [500, 8000];

/** @param {{part: Parts["logs"], view: View}} props */
export function Logs({ part, view }) {
  const [older, setOlder] = useState(/** @type {(Part<LogEvent[]> & {tail: number}) | null} */ (null));
  const [filter, setFilter] = useState("");
  const box = useRef(/** @type {HTMLDivElement | null} */ (null));
  // It follows the end until the reader scrolls up.
  const [follows, setFollows] = useState(true);
  // The number of the request for older lines whose answer is awaited.
  const awaited = useRef(0);
  useLayoutEffect(() => {
    if (follows) box.current?.scrollTo(0, box.current.scrollHeight);
  });
  /** @param {{currentTarget: HTMLDivElement}} event */
  const scroll = ({ currentTarget: log }) => setFollows(log.scrollHeight - log.scrollTop - log.clientHeight < 24);
  /** @param {{currentTarget: HTMLInputElement}} event */
  const type = (event) => setFilter(event.currentTarget.value.toLowerCase());
  /** @param {LogEvent[]} all */
  const lines = (all) => {
    const shown = all.filter((it) => `${it.Task} ${it.Text ?? it.message}`.toLowerCase().includes(filter));
    return shown.length === 0
      ? html`<${Empty}>${all.length > 0 ? "No line matches." : "There is no output yet."}<//>`
      : html`<div class="log" role="log" aria-live="off" tabindex="0" ref=${box} onScroll=${scroll}>${shown.map(line)}</div>`;
  };
  const source = { service: view.service ?? "", task: view.task ?? "" };
  /** @param {unknown} error */
  const fail = (error) => setOlder({ tail: 0, error: explain(error) });
  const goBack = () => {
    const tail = Math.min(MAX_TAIL, (older?.tail || FIRST_TAIL / 4) * 4);
    const request = ++awaited.current;
    pastLog({ ...source, tail: String(tail) }).then(
      (value) => request === awaited.current && setOlder({ tail, value }),
      (error) => request === awaited.current && fail(error),
    );
  };
  const follow = () => {
    awaited.current++;
    setOlder(null);
    setFollows(true);
  };
  const download = () => pastLog(source).then((all) => save(`${source.task || source.service}.log`, all), fail);
  const tools = html`<div class="buttons">
    ${(older || !follows) && html`<button onClick=${follow}>Follow again</button>`}
    <button disabled=${older?.tail === MAX_TAIL} onClick=${goBack}>Older lines</button>
    <button onClick=${download}>Download</button>
    <input type="search" aria-label="Filter the log" placeholder="Filter" onInput=${type} />
  </div>`;
  return html`<${Card} title="Logs" aside=${tools}><${Await} part=${older ?? part}>${lines}<//><//>`;
}

/** The last lines of a task that has ended. @param {{service: string, task: string}} props */
export function Output({ service, task }) {
  const [lines, setLines] = useState(/** @type {LogEvent[]} */ ([]));
  useEffect(() => {
    pastLog({ service, task, tail: "5" }).then(setLines, (error) => setLines([{ message: explain(error) }]));
  }, [service, task]);
  return lines.length > 0 && html`<div class="log crash">${lines.map(line)}</div>`;
}

/** @param {LogEvent} it */
function line(it) {
  return it.Text === undefined
    ? html`<div class="missing">${it.message}</div>`
    : html`<div class=${it.Stream}><${Time} time=${it.Time} /> <b>${it.Task}</b> ${it.Text.replace(ESCAPES, "").trimEnd()}</div>`;
}

/** @param {string} download the name of the file @param {LogEvent[]} all */
function save(download, all) {
  const lines = all.map((it) =>
    it.Text === undefined ? `${it.message}\n` : `${it.Time} ${it.Task} ${it.Text.trimEnd()}\n`,
  );
  const href = URL.createObjectURL(new Blob(lines, { type: "text/plain" }));
  Object.assign(document.createElement("a"), { href, download }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
