// A line over time.

import { clock, percent } from "../format.js";
import { html, useEffect, useRef, useState } from "../html.js";

const HEIGHT = 130;
/** Seconds that the axis spans at least. */
const SPAN = 60;
/** Steps of an axis in bytes, which are round in KiB and MiB too. */
const BINARY = Array.from({ length: 50 }, (_, power) => 2 ** power);

/** `times` are in seconds. @param {{title: string, times: number[], values: number[], limit?: number, format: (value: number) => string}} props */
export function Chart({ title, times, values, limit, format }) {
  const holder = useRef(/** @type {HTMLDivElement | null} */ (null));
  const [plot, setPlot] = useState(/** @type {import("uplot") | null} */ (null));
  const [pointed, setPointed] = useState(/** @type {number | null} */ (null));
  useEffect(() => {
    const element = /** @type {HTMLDivElement} */ (holder.current);
    const ready = import("../../vendor/uplot.js").then(({ default: Plot }) => {
      const plot = new Plot(options(element.clientWidth, format, setPointed), [[], [], []], element);
      const sizes = new ResizeObserver(() => plot.setSize({ width: element.clientWidth, height: HEIGHT }));
      const redraw = () => plot.redraw(false, true);
      sizes.observe(element);
      addEventListener("themechange", redraw);
      setPlot(plot);
      return () => {
        sizes.disconnect();
        removeEventListener("themechange", redraw);
        plot.destroy();
      };
    });
    return () => void ready.then((end) => end());
  }, []);
  useEffect(() => plot?.setData([times, values, times.map(() => limit || null)]), [plot, times.at(-1)]);
  const value = values[pointed ?? values.length - 1];
  return html`<figure class="card chart" aria-label=${title}>
    <figcaption><span class="muted">${title}</span><b>${value === undefined ? "–" : format(value)}${limit ? ` of ${format(limit)}` : ""}</b></figcaption>
    <div ref=${holder} />
  </figure>`;
}

/**
 * @param {number} width
 * @param {(value: number) => string} format
 * @param {(index: number | null) => void} onPoint
 * @returns {import("uplot").Options}
 */
function options(width, format, onPoint) {
  /** @param {string} name */
  const colour = (name) => () => getComputedStyle(document.documentElement).getPropertyValue(name);
  const axis = { stroke: colour("--muted"), ticks: { show: false }, font: "11px system-ui, sans-serif" };
  /** @param {number} seconds */
  const time = (seconds) => clock(new Date(seconds * 1000).toISOString());
  const start = Date.now() / 1000;
  const isBytes = format !== percent;
  return {
    width,
    height: HEIGHT,
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    hooks: { setCursor: [(plot) => onPoint(plot.cursor.idx ?? null)] },
    scales: {
      x: { range: (_, min, max) => (max ? [Math.min(min, max - SPAN), max] : [start - SPAN, start]) },
      y: { range: (_, __, max) => [0, Math.max(max * 1.2, isBytes ? 4096 : 4)] },
    },
    axes: [
      { ...axis, size: 24, space: 90, grid: { show: false }, values: (_, all) => all.map(time) },
      {
        ...axis,
        size: 74,
        ...(isBytes && { incrs: BINARY }),
        grid: { stroke: colour("--line"), width: 1 },
        values: (_, all) => all.map(format),
      },
    ],
    series: [
      {},
      { stroke: colour("--accent"), fill: colour("--accent-soft"), width: 2, points: { show: false } },
      { stroke: colour("--bad"), dash: [6, 4], points: { show: false } },
    ],
  };
}
