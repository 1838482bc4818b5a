// Rates from the counters of tasks. The page keeps them while it is open; for longer times there is Prometheus.

import { bytes, percent } from "../format.js";
import { html, useMemo, useRef } from "../html.js";
import { Chart } from "./chart.js";

/** Samples that the charts keep: ten minutes. */
const MAX_SAMPLES = 300;

/**
 * @typedef {{cpu: number, memory: number, limit: number, network: number}} Rates percent of a CPU, bytes, bytes or NaN for no limit, and bytes per second
 * @typedef {{byTask: Map<string, Rates>, samples: (Rates & {time: number})[]}} Usage
 */

/** @param {TaskUsage[] | undefined} tasks @returns {Usage} */
export function useUsage(tasks) {
  const last = useRef({ tasks: /** @type {TaskUsage[]} */ ([]), samples: /** @type {Usage["samples"]} */ ([]) });
  return useMemo(() => {
    const before = new Map(last.current.tasks.map((it) => [it.ID, it]));
    const byTask = new Map();
    const sum = { time: Date.now() / 1000, cpu: 0, memory: 0, limit: 0, network: 0 };
    for (const task of tasks ?? []) {
      const rate = rates(before.get(task.ID) ?? task, task);
      byTask.set(task.ID, rate);
      for (const key of /** @type {const} */ (["cpu", "memory", "limit", "network"])) sum[key] += rate[key];
    }
    // A rate needs two readings.
    const samples = before.size > 0 ? [...last.current.samples, sum].slice(-MAX_SAMPLES) : last.current.samples;
    last.current = { tasks: tasks ?? [], samples };
    return { byTask, samples };
  }, [tasks]);
}

/** @param {{usage: Usage, limit?: number}} props */
export function Charts({ usage: { samples }, limit = samples.at(-1)?.limit }) {
  const times = samples.map((it) => it.time);
  /** @param {number} value */
  const perSecond = (value) => `${bytes(value)}/s`;
  return html`<div class="grid">
    <${Chart} title="CPU" times=${times} values=${samples.map((it) => it.cpu)} format=${percent} />
    <${Chart} title="Memory" times=${times} values=${samples.map((it) => it.memory)} limit=${limit} format=${bytes} />
    <${Chart} title="Network" times=${times} values=${samples.map((it) => it.network)} format=${perSecond} />
  </div>`;
}

/** @param {TaskUsage} before @param {TaskUsage} now @returns {Rates} */
function rates(before, now) {
  const seconds = (Date.parse(now.Time) - Date.parse(before.Time)) / 1000;
  /** @param {(task: TaskUsage) => number} counter */
  const rate = (counter) => (seconds > 0 ? Math.max(0, counter(now) - counter(before)) / seconds : 0);
  return {
    cpu: rate((it) => it.CpuNs / 1e7),
    memory: now.Memory,
    limit: now.MemoryLimit ?? Number.NaN,
    network: rate((it) => Object.values(it.Interfaces).reduce((sum, it) => sum + it.ReceivedBytes + it.SentBytes, 0)),
  };
}
