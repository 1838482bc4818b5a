// The problems of a cluster, as `netctl problems` lists them.

import { html } from "../html.js";
import { link } from "../route.js";
import { Card, Time, usePaged } from "./basics.js";
import { Output } from "./logs.js";

/** Problems that show the output of their task. Each takes a request. */
const MAX_OUTPUTS = 10;

/** The screen about a problem's object, by the topic in its ID. @param {ClusterProblem} problem */
function screenOf({ ID, Object: name }) {
  const [topic = ""] = ID.split("/");
  if (["node", "fault", "disk"].includes(topic)) return link("node", { node: name });
  if (topic === "service") return link("service", { service: name });
  return { quorum: link("nodes"), backup: link("upkeep") }[topic];
}

/** The problems of some services, without the problems that cause them. @param {Overview} overview @param {ServiceSummary[]} services */
export function problemsOf(overview, services) {
  const ids = new Set(services.map((service) => `service/${service.Name}`));
  return overview.Problems.filter((problem) => ids.has(problem.ID)).map((problem) => ({ ...problem, EffectOf: "" }));
}

/** Shows nothing for an empty list, unless it `isWhole`. @param {{all: ClusterProblem[], isWhole?: boolean}} props */
export function Problems({ all, isWhole }) {
  const [shown, more] = usePaged(all);
  const withOutput = new Set(shown.filter((problem) => problem.Task).slice(0, MAX_OUTPUTS));
  /** @param {ClusterProblem} problem */
  const item = (problem) => {
    const { ID, Title, Code, Since, Cause, Next, NextOn, IsCritical, EffectOf } = problem;
    const href = screenOf(problem);
    return html`<li class="${IsCritical ? "bad" : "warn"} ${EffectOf && "effect"}" key=${ID}>
      <span><b>${href ? html`<a href=${href}>${Title}</a>` : Title}</b> <small class="muted">${Code}, since <${Time} time=${Since} /></small></span>
      <span class="muted">${Cause}</span>
      ${withOutput.has(problem) && html`<${Output} service=${problem.Object} task=${problem.Task} />`}
      <span>Next${NextOn && `, on ${NextOn}`}: <code>${Next}</code></span>
    </li>`;
  };
  if (all.length === 0 && !isWhole) return null;
  const nothing = html`<li class="good"><b>Nothing is wrong</b><span class="muted">No node, service, job or backup needs you.</span></li>`;
  return html`<${Card} title="Problems">
    <ul class="problems" aria-live="polite">${all.length > 0 ? shown.map(item) : nothing}</ul>${more}
  <//>`;
}
