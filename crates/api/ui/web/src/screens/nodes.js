// All nodes.

import { bytes, counted, percent } from "../format.js";
import { html, useMemo } from "../html.js";
import { Badge, Bar, NodeLink, Table } from "../parts/basics.js";
import { useUsage } from "../parts/usage.js";

/** @param {{node: NodeSummary}} props */
export const NodeState = ({ node: { State, Spec } }) =>
  html`<${Badge} text=${State} /> ${Spec.Availability !== "active" && html`<${Badge} text=${Spec.Availability} />`}`;

/** @param {NodeSummary} node */
export const role = ({ Role, ManagerStatus }) =>
  ["", "reachable"].includes(ManagerStatus) ? Role : `${Role}, ${ManagerStatus}`;

/** @param {NodeSummary} node */
export const size = (node) => `${counted(node.NanoCpus / 1e9, "CPU")}, ${bytes(node.MemoryBytes)}`;

/** @param {NodeSummary} node */
export const reserved = (node) => `${counted(node.ReservedNanoCpus / 1e9, "CPU")}, ${bytes(node.ReservedMemoryBytes)}`;

/** The used part of the disk's bytes, or of its inodes if that is larger. @param {NodeSummary} node */
export function diskUse({ Disk }) {
  if (!Disk) return "–";
  const [space, inodes] = [1 - Disk.FreeBytes / Disk.Bytes, Disk.Inodes && 1 - Disk.FreeInodes / Disk.Inodes];
  return percent(100 * Math.max(space, inodes)) + (inodes > space ? " of inodes" : "");
}

/** @type {import("../parts/basics.js").Column<NodeSummary>[]} */
const COLUMNS = [
  ["Node", (it) => html`<${NodeLink} name=${it.Name} />`, "name"],
  ["State", (it) => html`<${NodeState} node=${it} />`, "phrase"],
  ["Role", role, "phrase"],
  ["Tasks", (it) => it.Running, "number wide"],
  ["Address", (it) => it.Address, "wide name"],
  ["Size", size, "wide phrase"],
  ["Reserved", reserved, "wide phrase"],
  ["Disk", diskUse, "wide phrase"],
  ["Version", (it) => it.EngineVersion, "wide"],
];

/** @param {ScreenProps} props */
export function Nodes({ parts, overview: { Nodes } }) {
  const loads = parts.loads?.value;
  const { byTask } = useUsage(useMemo(() => Object.values(loads ?? {}).flat(), [loads]));
  /** The part of a node that its tasks use. @param {NodeSummary} node @param {"cpu" | "memory"} key @param {number} max */
  const use = (node, key, max) => {
    const value = loads?.[node.Name]?.reduce((sum, it) => sum + (byTask.get(it.ID)?.[key] ?? 0), 0);
    if (value === undefined) return "–";
    return html`<span class="meter"><${Bar} value=${value} max=${max} tone=${value > 0.9 * max ? "bad" : "plain"} />${percent((100 * value) / max)}</span>`;
  };
  /** @type {typeof COLUMNS} */
  const columns = [
    ...COLUMNS,
    ["CPU of tasks", (it) => use(it, "cpu", it.NanoCpus / 1e7), "wide"],
    ["Memory of tasks", (it) => use(it, "memory", it.MemoryBytes), "wide"],
  ];
  /** @param {NodeSummary} node */
  const note = (node) => node.Message;
  return html`<h1>Nodes <small>${counted(Nodes.length, "node")}</small></h1>
    <div class="card"><${Table} rows=${Nodes} columns=${columns} note=${note} id=${(/** @type {NodeSummary} */ it) => it.Name} /></div>`;
}
