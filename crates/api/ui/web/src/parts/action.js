// A button for a change. Its dialog says what will happen, with the findings of the managers, and shows the same change as a
// command line.

import { call, explain, Refusal } from "../api.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../html.js";

/**
 * @typedef {object} Props
 * @property {string} label
 * @property {string} target the name of the object
 * @property {string} effect
 * @property {unknown} [preview] the values that change
 * @property {string} [disabled] the reason why it cannot be done
 * @property {number} [replicas] asks for a number, starting with this one
 * @property {(replicas: number) => {command: string, request: object}} plan
 */

export const NEEDS_OPERATE = "This needs the role operate";
/** Milliseconds after a keystroke before a number is checked. */
const TYPING = 150;
/** The statuses of a refusal that the action itself would get. After another failure of its check, it may still succeed. */
const REFUSED = [400, 403, 409];

/** @param {Props} props */
export function Action(props) {
  const [isOpen, setOpen] = useState(false);
  return html`<button disabled=${Boolean(props.disabled)} title=${props.disabled} onClick=${() => setOpen(true)}>
      ${props.label}
    </button>
    ${isOpen && html`<${Dialog} ...${props} onClose=${() => setOpen(false)} />`}`;
}

/** @param {Props & {onClose: () => void}} props */
function Dialog({ label, target, effect, preview, replicas, plan, onClose }) {
  const dialog = useRef(/** @type {HTMLDialogElement | null} */ (null));
  const [number, setNumber] = useState(String(replicas));
  const [state, setState] = useState({ isBusy: false, isDone: false, message: "" });
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const { command, request } = plan(Number(number));
  const isValid = replicas === undefined || /^\d+$/.test(number);
  const check = useCheck(isValid ? request : null, replicas === undefined ? 0 : TYPING);
  const canConfirm = check !== null && !check.refusal && !state.isBusy;
  /** @param {SubmitEvent} event */
  const submit = async (event) => {
    event.preventDefault();
    if (!canConfirm) return;
    setState({ isBusy: true, isDone: false, message: "" });
    try {
      /** @type {string[]} */
      const answer = await call("action", request);
      // The cluster may have changed since the check.
      const warnings = answer.filter((warning) => !check.warnings.includes(warning));
      if (warnings.length === 0) dialog.current?.close();
      setState({ isBusy: false, isDone: true, message: warnings.join("; ") });
    } catch (error) {
      setState({ isBusy: false, isDone: false, message: explain(error) });
    }
  };
  /** @param {{currentTarget: HTMLInputElement}} event */
  const type = (event) => setNumber(event.currentTarget.value);
  return html`<dialog ref=${dialog} onClose=${onClose} aria-label="${label} ${target}"><form onSubmit=${submit}>
    <h2>${label} ${target}</h2>
    <p>${effect}</p>
    ${preview && !state.isDone && html`<div class="card">${preview}</div>`}
    ${
      replicas !== undefined &&
      html`<label>Replicas <input type="number" min="0" max="100000" step="1" required value=${number} onInput=${type} /></label>`
    }
    <pre class="command">${command}</pre>
    ${isValid && !check && html`<p class="muted" aria-busy="true">Checking…</p>`}
    ${check?.refusal && html`<p class="notice bad" role="alert">${check.refusal}</p>`}
    ${check?.warnings.map((warning) => html`<p class="notice warn" role="alert">${warning}</p>`)}
    ${state.message && html`<p class="notice ${state.isDone ? "warn" : "bad"}" role="alert">${state.isDone && "Done, but "}${state.message}</p>`}
    <div class="buttons">
      <button type="button" onClick=${() => dialog.current?.close()}>${state.isDone ? "Close" : "Cancel"}</button>
      ${!state.isDone && html`<button class="primary" disabled=${!canConfirm}>${label}</button>`}
    </div>
  </form></dialog>`;
}

/**
 * The findings that this very request would get; `null` until the managers have answered.
 * @param {object | null} request
 * @param {number} delay in milliseconds
 * @returns {{warnings: string[], refusal: string} | null}
 */
function useCheck(request, delay) {
  const key = JSON.stringify(request);
  const [answer, setAnswer] = useState({ key: "", warnings: /** @type {string[]} */ ([]), refusal: "" });
  useEffect(() => {
    if (request === null) return;
    let isCurrent = true;
    const ask = async () => {
      const findings = await call("plan", request).then(
        (warnings) => ({ warnings, refusal: "" }),
        (error) =>
          error instanceof Refusal && REFUSED.includes(error.status)
            ? { warnings: [], refusal: error.message }
            : { warnings: [`This change could not be checked: ${explain(error)}`], refusal: "" },
      );
      if (isCurrent) setAnswer({ key, ...findings });
    };
    const timer = setTimeout(ask, delay);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [key]);
  return answer.key === key ? answer : null;
}
