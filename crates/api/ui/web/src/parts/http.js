// The HTTP routes of a service, and their requests.

import { count, micros, percent } from "../format.js";
import { html } from "../html.js";
import { Await, Card, Empty, Table, Time, Warnings } from "./basics.js";

/** @type {import("./basics.js").Column<HttpRoute>[]} */
const ROUTE_COLUMNS = [
  ["Route", (route) => route.Name, "name"],
  ["Port", (route) => `${route.Port}${route.IsH2c ? "/h2c" : ""}`],
  ["Certificate expires", (route) => (route.Expires ? html`<${Time} time=${route.Expires} />` : "–"), "wide"],
];

/** @param {number | null} value */
const latency = (value) => (value === null ? "–" : micros(value));

/** @type {import("./basics.js").Column<HttpRow>[]} */
const REQUEST_COLUMNS = [
  ["Task", (row) => row.Task || "no task", "name"],
  ["Requests", (row) => count(row.Requests), "number"],
  [
    "Errors",
    (row) => (row.Errors ? `${count(row.Errors)} (${percent((100 * row.Errors) / row.Requests)})` : "0"),
    "number",
  ],
  ["Median", (row) => latency(row.MedianUs), "number wide"],
  ["99th percentile", (row) => latency(row.P99Us), "number"],
];

/** @param {Values["requests"]} traffic */
function requests({ Rows: rows, Warnings: warnings }) {
  const route = (/** @type {HttpRow} */ row) => row.Route;
  const id = (/** @type {HttpRow} */ row) => `${row.Route} ${row.TaskID}`;
  const table = html`<${Table} rows=${rows} columns=${REQUEST_COLUMNS} id=${id} group=${route} />`;
  return html`<${Warnings} all=${warnings} />${rows.length > 0 ? table : html`<${Empty}>No requests.<//>`}`;
}

/** Shows nothing for a service without routes. @param {{parts: Parts}} props */
export function Routes({ parts }) {
  const all = parts.routes?.value;
  if (!all?.Routes.length) return null;
  return html`<${Card} title="Routes">
    <${Warnings} all=${all.Warnings} />
    <${Table} rows=${all.Routes} columns=${ROUTE_COLUMNS} id=${(/** @type {HttpRoute} */ route) => route.Name} />
  <//>
  <${Card} title="Requests of the last minute"><${Await} part=${parts.requests}>${requests}<//><//>`;
}
