// The traffic map as a drawing. The layout depends only on which edges exist, so it stays put while figures change.

import { html, useEffect, useMemo, useState } from "../html.js";

/**
 * @typedef {{id: string, from: string, to: string, label: string, weight: number, tone: Tone}} Edge
 * @typedef {{x: number, y: number}} Point
 */

const NODE_HEIGHT = 40;
/** Pixels per character, with room to spare. */
const CHARACTER = 8;
const MAX_NAME = 28;

/** @param {{edges: Edge[], tones: Map<string, Tone>, selected: string, onSelect: (id: string) => void}} props */
export function Graph({ edges, tones, selected, onSelect }) {
  const [dagre, setDagre] = useState(/** @type {typeof import("../../vendor/dagre.js") | null} */ (null));
  useEffect(() => void import("../../vendor/dagre.js").then(setDagre), []);
  const ids = edges.map((it) => it.id).sort();
  const graph = useMemo(() => dagre && layOut(dagre, edges), [dagre, ids.join()]);
  if (!graph) return html`<p class="empty" aria-busy="true">Loading…</p>`;

  /** @param {Edge} edge */
  const arrow = (edge) => {
    const { points, x, y } = graph.edge(key(edge.from), key(edge.to), edge.id);
    /** @param {KeyboardEvent} event */
    const press = (event) => {
      if (event.key !== "Enter" && event.key !== " ") return;
      event.preventDefault();
      onSelect(edge.id);
    };
    const [path, width] = [
      curve(dock(points, { x, y }, graph.node(key(edge.from)), graph.node(key(edge.to)))),
      CHARACTER * edge.label.length + 12,
    ];
    return html`<g key=${edge.id} class="edge ${edge.tone}" role="button" tabindex="0" aria-pressed=${edge.id === selected}
      aria-label="${edge.from} to ${edge.to}, port ${edge.label}" onClick=${() => onSelect(edge.id)} onKeyDown=${press}>
      <path class="target" d=${path} />
      <path class="line" d=${path} stroke-width=${1.5 + Math.min(2.5, Math.log10(1 + edge.weight) / 2)} marker-end="url(#arrow-${edge.tone})" />
      <rect x=${x - width / 2} y=${y - 11} width=${width} height="22" rx="11" /><text x=${x} y=${y}>${edge.label}</text>
    </g>`;
  };
  /** @param {string} id */
  const box = (id) => {
    const [{ x, y, width }, name] = [graph.node(id), id.slice(1)];
    return html`<g key=${id} class="node ${tones.get(name) ?? "foreign"}" transform="translate(${x - width / 2} ${y - NODE_HEIGHT / 2})">
      <title>${name}</title>
      <rect width=${width} height=${NODE_HEIGHT} rx="8" /><circle cx="16" cy=${NODE_HEIGHT / 2} r="4" />
      <text x="28" y=${NODE_HEIGHT / 2}>${name.length > MAX_NAME ? `${name.slice(0, MAX_NAME - 1)}…` : name}</text>
    </g>`;
  };
  /** @param {string} tone */
  const marker = (
    tone,
  ) => html`<marker id="arrow-${tone}" class=${tone} viewBox="0 0 10 10" refX="9" refY="5" orient="auto"
    markerUnits="userSpaceOnUse" markerWidth="11" markerHeight="11"><path d="M0 0 10 5 0 10z" /></marker>`;
  const { width, height } = graph.graph();
  return html`<div class="scroll map"><svg width=${width} style=${{ minWidth: `${0.45 * width}px` }} viewBox="0 0 ${width} ${height}" role="group" aria-label="Traffic map">
    <defs>${["plain", "warn", "bad"].map(marker)}</defs>${edges.map(arrow)}${graph.nodes().map(box)}
  </svg></div>`;
}

/** dagre keeps nodes in plain objects, where a service named `constructor` would exist already. @param {string} name */
const key = (name) => `:${name}`;

/** @param {typeof import("../../vendor/dagre.js")} dagre @param {Edge[]} edges */
function layOut(dagre, edges) {
  const graph = new dagre.graphlib.Graph({ multigraph: true });
  graph.setGraph({ rankdir: "LR", nodesep: 28, ranksep: 56, marginx: 16, marginy: 20 });
  for (const edge of [...edges].sort((one, other) => one.id.localeCompare(other.id))) {
    for (const name of [edge.from, edge.to]) {
      graph.setNode(key(name), { width: 44 + CHARACTER * Math.min(name.length, MAX_NAME), height: NODE_HEIGHT });
    }
    graph.setEdge(key(edge.from), key(edge.to), { width: 52, height: 22, labelpos: "c" }, edge.id);
  }
  dagre.layout(graph);
  return graph;
}

/**
 * Moves the ends of an edge to the facing sides of its boxes. dagre lets them end at corners.
 * @param {Point[]} points @param {Point} label @param {Point & {width: number}} from @param {Point & {width: number}} to
 */
function dock(points, label, from, to) {
  const side = Math.sign(to.x - from.x);
  /** @param {Point & {width: number}} box @param {number} side @param {Point} near */
  const end = (box, side, near = box) => ({
    x: box.x + (side * box.width) / 2,
    y: box.y + Math.max(-12, Math.min(12, (near.y - box.y) / 3)),
  });
  const middle = points.slice(1, -1);
  const loop = [-12, 12].map((it) => ({ x: from.x + from.width / 2, y: from.y + it }));
  return side === 0
    ? [...loop.slice(0, 1), label, ...loop.slice(1)]
    : [end(from, side, middle[0]), ...middle, end(to, -side, middle.at(-1))];
}

/** A smooth path through the points, level at each of them. @param {Point[]} points */
function curve(points) {
  const segments = points.map(({ x, y }, index) => {
    const before = points[index - 1];
    const middle = before && (before.x + x) / 2;
    return before ? `C${middle} ${before.y} ${middle} ${y} ${x} ${y}` : `M${x} ${y}`;
  });
  return segments.join("");
}
