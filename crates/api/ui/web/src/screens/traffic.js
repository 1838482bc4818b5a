// The traffic map. An edge shows its figures, the policy of its ends, and the path of a packet.

import { call, explain } from "../api.js";
import { bytes, command, count, counted, micros } from "../format.js";
import { html, useEffect, useState } from "../html.js";
import { Age, Await, Badge, Card, Empty, Facts, ServiceLink, Table, Time, Warnings } from "../parts/basics.js";
import { Graph } from "../parts/graph.js";
import { health } from "./services.js";

/** Edges of the drawing. The table has all. */
const MAX_DRAWN = 80;
/** A client outside, from the prefix for documentation (RFC 5737). A trace sends nothing. */
const OUTSIDER = "203.0.113.1";
const NO_TRAFFIC = {
  Connections: 0,
  Open: 0,
  Failures: 0,
  SentBytes: 0,
  ReceivedBytes: 0,
  Retransmissions: 0,
  RoundTripUs: 0,
};

/** @typedef {TrafficRow & {id: string, protocol: string, refused?: Denial, audited?: Denial}} Row */

/** @param {ScreenProps} props */
export function Traffic({ parts, overview }) {
  const [stack, setStack] = useState("");
  const [selected, setSelected] = useState("");
  // The map has the names of services as DNS has them.
  const services = new Map(overview.Services.map((it) => [it.Name.toLowerCase().replace(/\..*/, ""), it]));
  const stacks = [...new Set(overview.Services.map((it) => it.Stack).filter(Boolean))].sort();
  /** @param {Values["traffic"]} traffic */
  const content = (traffic) => {
    const all = merge(traffic.Rows, parts.denials?.value?.Denials ?? []);
    const rows = all.filter((it) => !stack || [it.Client, it.Server].some((it) => services.get(it)?.Stack === stack));
    const warnings = html`<${Warnings} all=${traffic.Warnings} />`;
    if (rows.length === 0) {
      return html`${warnings}<div class="card"><${Empty}>No task has had a TCP connection in the last hour.<//></div>`;
    }
    const busiest = [...rows].sort((one, other) => attempts(other) - attempts(one));
    // The row `(other)` sums up services that are gone.
    const edges = busiest
      .filter((it) => it.Client !== "(other)")
      .slice(0, MAX_DRAWN)
      .map(edge);
    const tones = new Map([...services].map(([name, it]) => [name, health(it)]));
    const row = rows.find((it) => it.id === selected);
    const hint = `${rows.length > MAX_DRAWN ? `The busiest ${MAX_DRAWN} edges. ` : ""}Red edges are refused now, amber ones fail. Choose one for its figures, policy and trace.`;
    return html`${warnings}
      <${Card} title="Map" aside=${html`<span class="muted">${hint}</span>`}>
        ${edges.length > 0 && html`<${Graph} ...${{ edges, tones, selected }} onSelect=${setSelected} />`}
      <//>
      ${row && html`<${Details} key=${row.id} ...${{ row, services, overview }} rules=${parts.rules} />`}
      <${Card} title="Edges"><${Table} rows=${rows} columns=${columns(setSelected)} id=${(/** @type {Row} */ it) => it.id} /><//>`;
  };
  /** @param {{currentTarget: HTMLSelectElement}} event */
  const choose = (event) => setStack(event.currentTarget.value);
  return html`<div class="head">
      <h1>Traffic</h1>
      <select aria-label="Only one stack" value=${stack} onChange=${choose}>
        <option value="">All stacks</option>${stacks.map((it) => html`<option value=${it}>${it}</option>`)}
      </select>
    </div>
    <${Await} part=${parts.traffic}>${content}<//>`;
}

/** Connections and denials, by their ends. @param {TrafficRow[]} traffic @param {Denial[]} denials @returns {Row[]} */
function merge(traffic, denials) {
  /** @type {Map<string, Row>} */
  const rows = new Map();
  /** @param {Ends} ends @param {string} protocol */
  const row = ({ Client, Server, Port }, protocol) => {
    const id = [Client, Server, Port, protocol].join(" ");
    const row = rows.get(id) ?? { ...NO_TRAFFIC, Client, Server, Port, id, protocol };
    rows.set(id, row);
    return row;
  };
  for (const it of traffic) Object.assign(row(it, "tcp"), it);
  for (const denial of denials) row(denial, denial.Protocol)[denial.Audited ? "audited" : "refused"] = denial;
  return [...rows.values()];
}

/** @param {Row} row */
const port = (row) => (row.protocol === "tcp" ? String(row.Port) : `${row.Port}/${row.protocol}`);

/** @param {Row} row */
const refusals = (row) => row.refused?.Count ?? 0;

/** @param {Row} row */
const attempts = (row) => row.Connections + refusals(row);

/** Whether the present policy still gives the verdict of a denial. @param {Denial} [denial] */
const holds = (denial) => denial !== undefined && !denial.Ended;

/** @param {Row} row @returns {import("../parts/graph.js").Edge} */
function edge(row) {
  // The client has counted each refusal as a failure.
  const isFailing = row.Failures - refusals(row) > row.Connections / 100;
  const tone = holds(row.refused) ? "bad" : isFailing || holds(row.audited) ? "warn" : "plain";
  return { id: row.id, from: row.Client, to: row.Server, label: port(row), weight: row.Connections, tone };
}

/** @param {(id: string) => void} select @returns {import("../parts/basics.js").Column<Row>[]} */
const columns = (select) => [
  [
    "Edge",
    (it) => html`<button class="link" onClick=${() => select(it.id)}>${it.Client} → ${it.Server}:${port(it)}</button>`,
    "name",
  ],
  ["Connections", (it) => count(it.Connections), "number"],
  ["Failures", (it) => count(it.Failures), "number"],
  ["Refused by policy", (row) => count(refusals(row)), "number wide"],
  ["Last refusal", (row) => (row.refused ? html`<${Time} time=${row.refused.Last} />` : "–"), "wide"],
  ["Sent", (it) => bytes(it.SentBytes), "number wide"],
  ["Received", (it) => bytes(it.ReceivedBytes), "number wide"],
  ["Round trip", (it) => (it.Connections ? micros(it.RoundTripUs) : "–"), "number wide"],
];

/** @param {{row: Row, services: Map<string, ServiceSummary>, overview: Overview, rules: Parts["rules"]}} props */
function Details({ row, services, overview, rules }) {
  const [client, server] = [services.get(row.Client), services.get(row.Server)];
  const facts = [
    ["Client", client ? html`<${ServiceLink} name=${client.Name} />` : row.Client],
    ["Server", server ? html`<${ServiceLink} name=${server.Name} />` : row.Server],
    ["Connections", `${count(row.Connections)}, ${count(row.Open)} open`],
    ["Failures", count(row.Failures)],
    [
      "Last refusal",
      row.refused ? html`<${Time} time=${row.refused.Last} /> (<${Age} time=${row.refused.Last} />)` : "",
    ],
    ["Sent", bytes(row.SentBytes)],
    ["Received", bytes(row.ReceivedBytes)],
    ["Retransmissions", count(row.Retransmissions)],
    ["Round trip", row.Connections ? micros(row.RoundTripUs) : ""],
  ];
  /** @param {PolicyRule[]} all */
  const policy = (all) => {
    const [name, direction] = server ? [server.Name, "from"] : [client?.Name, "to"];
    const own = all.filter((it) => it.Service === name && it.Direction === direction && it.Mode !== "open");
    const denied = [row.refused, row.audited].map((denial) => denial && html`<p>${describe(denial)}</p>`);
    if (row.Client === "(outside)") return html`<p>Network policies do not apply to published ports.</p>`;
    if (own.length === 0) return html`<p>No rule limits this edge.</p>${denied}`;
    return html`<ul>
        ${own.map((it) => html`<li><${Badge} text=${it.Mode} /> ${name}: <code>netd.allow.${direction}: ${it.Rule}</code> ${it.Network && `on ${it.Network}`}</li>`)}
      </ul>
      ${denied}`;
  };
  const published = server?.Ports.find((it) => it.Target === row.Port);
  const manager = overview.Nodes.find((it) => it.Name === overview.Manager)?.Address;
  /** @param {string} host @param {number} port */
  const place = (host, port) => `${host.includes(":") ? `[${host}]` : host}:${port}`;
  const ends =
    row.Client === "(outside)"
      ? published && manager && [manager.includes(":") ? "2001:db8::1" : OUTSIDER, place(manager, published.Port)]
      : client && [client.Name, place(server?.Name ?? row.Server, row.Port)];
  return html`<${Card} title="${row.Client} → ${row.Server}:${port(row)}">
    <${Facts} rows=${facts} />
    <div class="grid halves">
      <div><h3>Policy</h3><${Await} part=${rules}>${policy}<//></div>
      <div><h3>Trace</h3>
        ${ends ? html`<${TraceView} source=${ends[0]} destination=${ends[1]} protocol=${row.protocol} rules=${rules?.value} />` : html`<p>A trace starts at a service or a published port.</p>`}
      </div>
    </div>
  <//>`;
}

/** @param {Denial} denial */
function describe({ Count, Audited, Ended }) {
  const tries = counted(Count, "attempt");
  if (Ended) return `An earlier policy ${Audited ? "would have" : "has"} refused ${tries} on this edge.`;
  return `The policy ${Audited ? "would refuse" : "has refused"} ${tries} on this edge.`;
}

/** It is taken again when the rules change. @param {{source: string, destination: string, protocol: string, rules: unknown}} props */
function TraceView({ source, destination, protocol, rules }) {
  const [part, setPart] = useState(/** @type {Part<Trace> | undefined} */ (undefined));
  useEffect(() => {
    call(`trace?${new URLSearchParams({ source, destination, protocol })}`).then(
      (value) => setPart({ value }),
      (error) => setPart({ error: explain(error) }),
    );
  }, [source, destination, rules]);
  /** @param {Trace} trace */
  const hops = (trace) =>
    trace.Hops.map(
      (hop) => html`<details>
        <summary><b>${hop.Node}</b> <${Badge} text=${hop.Verdict} /> ${hop.Message}${!hop.Verified && " (expected: the node has not answered)"}</summary>
        <ul>${hop.Steps.map((it) => html`<li><code>${it.Table}[${it.Key}]</code> ${it.Found}</li>`)}</ul>
      </details>`,
    );
  const options = protocol === "udp" ? ["--protocol", "udp"] : [];
  return html`<${Await} part=${part}>${hops}<//><pre class="command">${command("trace", ...options, source, destination)}</pre>`;
}
