// All nodes.

import { bytes, counted } from "../format.js";
import { html } from "../html.js";
import { Badge, NodeLink, Table } from "../parts/basics.js";

/** @param {{node: NodeSummary}} props */
export const NodeState = ({ node: { State, Spec } }) =>
  html`<${Badge} text=${State} /> ${Spec.Availability !== "active" && html`<${Badge} text=${Spec.Availability} />`}`;

/** @param {NodeSummary} node */
export const role = ({ Role, ManagerStatus }) =>
  ["", "reachable"].includes(ManagerStatus) ? Role : `${Role}, ${ManagerStatus}`;

/** @param {NodeSummary} node */
export const size = (node) => `${counted(node.NanoCpus / 1e9, "CPU")}, ${bytes(node.MemoryBytes)}`;

/** @type {import("../parts/basics.js").Column<NodeSummary>[]} */
const COLUMNS = [
  ["Node", (it) => html`<${NodeLink} name=${it.Name} />`, "name"],
  ["State", (it) => html`<${NodeState} node=${it} />`],
  ["Role", role],
  ["Tasks", (it) => it.Running, "number wide"],
  ["Address", (it) => it.Address, "wide"],
  ["Size", size, "wide"],
  ["Version", (it) => it.EngineVersion, "wide"],
  ["Note", (it) => it.Message, "text wide"],
];

/** @param {ScreenProps} props */
export const Nodes = ({ overview: { Nodes } }) =>
  html`<h1>Nodes <small>${counted(Nodes.length, "node")}</small></h1>
    <div class="card"><${Table} rows=${Nodes} columns=${COLUMNS} id=${(/** @type {NodeSummary} */ it) => it.Name} /></div>`;
