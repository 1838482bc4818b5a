// The canary of a service.

import { command, withoutDigest } from "../format.js";
import { html } from "../html.js";
import { Badge, Card, Facts, Time } from "./basics.js";

/** @type {Record<string, Tone>} */
const TONES = { open: "good", closing: "plain", aborted: "bad" };

/** @param {{canary: Canary}} props */
export function CanaryCard({ canary }) {
  const isAborted = canary.State === "aborted";
  const next = (/** @type {string} */ verb) => html`<code>${command("canary", verb, canary.Service)}</code> `;
  const facts = [
    ["Image", withoutDigest(canary.Task.Container?.Image ?? "")],
    ["Share", isAborted ? "" : `${canary.Share} %`],
    ["Tasks", isAborted ? "" : `${canary.Running}/${canary.Replicas}`],
    ["Error limit", canary.MaxErrors === null ? "" : `${canary.MaxErrors / 100} %`],
    ["Started", html`<${Time} time=${canary.Started} />`],
    ["Reason", canary.Reason],
    ["Next", canary.State === "open" ? ["promote", "abort"].map(next) : ""],
  ];
  return html`<${Card} title="Canary" aside=${html`<${Badge} text=${canary.State} tone=${TONES[canary.State]} />`}>
    <${Facts} rows=${facts} />
  <//>`;
}
