// The specification of a service, and its changes, as rows of paths and values.

import { bytes } from "../format.js";
import { html } from "../html.js";
import { Card, Table } from "./basics.js";

const ABSENT = "–";
/** The parts of a specification that often hold passwords. */
const SENSITIVE = /^Task\.(Environment|Container\.(Mounts|LogOptions))/;

/** The settings that are not empty. @param {{spec: object}} props */
export function Specification({ spec }) {
  const rows = differences({}, spec, "").map(([path = "", , text = ""]) => [path, text]);
  const stated = rows.filter(
    ([path = "", text = ""]) => !["null", "false", "0", '""', "[]"].includes(text) && !path.startsWith("Labels."),
  );
  return html`<${Card} title="Specification"><${Values} titles=${["Setting", "Value"]} rows=${stated} /><//>`;
}

/** A value that managers have compared, as the text of a row. @param {unknown} value */
export const asText = (value) => (value === null ? ABSENT : JSON.stringify(value));

/** Each row has a path and its values. @param {{titles: string[], rows: string[][]}} props */
export function Values({ titles, rows }) {
  /** @param {number} index @returns {(row: string[]) => unknown} */
  const cell =
    (index) =>
    ({ 0: path = "", [index]: text }) => {
      const value = html`<code>${path.endsWith("Bytes") && Number(text) ? bytes(Number(text)) : text}</code>`;
      return index > 0 && text !== ABSENT && SENSITIVE.test(path)
        ? html`<details><summary>Show</summary>${value}</details>`
        : value;
    };
  return html`<${Table} rows=${rows} columns=${titles.map((title, index) => [title, cell(index), "name"])} id=${String} />`;
}

/** Path, old and new text of each value that differs. @param {unknown} before @param {unknown} now @param {string} path @returns {string[][]} */
export function differences(before, now, path) {
  /** @param {unknown} it @returns {it is object} */
  const isRecord = (it) => typeof it === "object" && it !== null && !Array.isArray(it);
  if (path === "Task.Environment" && [before, now].some(Array.isArray))
    return differences(variables(before), variables(now), path);
  if (isRecord(before ?? {}) && isRecord(now)) {
    const [old, fresh] = [new Map(Object.entries(before ?? {})), new Map(Object.entries(now))];
    // `Docker` repeats the specification for Docker's clients.
    const keys = [...new Set([...old.keys(), ...fresh.keys()])].filter((it) => path || it !== "Docker");
    return keys.flatMap((key) => differences(old.get(key), fresh.get(key), path ? `${path}.${key}` : key));
  }
  const [old = "", fresh = ""] = [before, now].map((it) => JSON.stringify(it) ?? ABSENT);
  return old === fresh ? [] : [[path, old, fresh]];
}

/** A list of `NAME=VALUE` by name. @param {unknown} list */
function variables(list) {
  return Object.fromEntries(
    (Array.isArray(list) ? list : []).map((it) => [it.split("=")[0], it.slice(it.indexOf("=") + 1)]),
  );
}
