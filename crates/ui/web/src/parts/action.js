// A button for a change. Its dialog says what will happen, and shows the same change as a command line.

import { call, explain } from "../api.js";
import { html, useLayoutEffect, useRef, useState } from "../html.js";

/**
 * @typedef {object} Props
 * @property {string} label
 * @property {string} target the name of the object
 * @property {string} effect
 * @property {string} [disabled] the reason why it cannot be done
 * @property {number} [replicas] asks for a number, starting with this one
 * @property {(replicas: number) => {command: string, request: object}} plan
 */

export const NEEDS_OPERATE = "This needs the role operate";

/** @param {Props} props */
export function Action(props) {
  const [isOpen, setOpen] = useState(false);
  return html`<button disabled=${Boolean(props.disabled)} title=${props.disabled} onClick=${() => setOpen(true)}>
      ${props.label}
    </button>
    ${isOpen && html`<${Dialog} ...${props} onClose=${() => setOpen(false)} />`}`;
}

/** @param {Props & {onClose: () => void}} props */
function Dialog({ label, target, effect, replicas, plan, onClose }) {
  const dialog = useRef(/** @type {HTMLDialogElement | null} */ (null));
  const [number, setNumber] = useState(String(replicas));
  const [state, setState] = useState({ isBusy: false, isDone: false, message: "" });
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const { command, request } = plan(Number(number));
  /** @param {SubmitEvent} event */
  const submit = async (event) => {
    event.preventDefault();
    setState({ isBusy: true, isDone: false, message: "" });
    try {
      const warnings = await call("action", request);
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
    ${
      replicas !== undefined &&
      html`<label>Replicas <input type="number" min="0" max="100000" step="1" required value=${number} onInput=${type} /></label>`
    }
    <pre class="command">${command}</pre>
    ${state.message && html`<p class="notice ${state.isDone ? "warn" : "bad"}" role="alert">${state.isDone && "Done, but "}${state.message}</p>`}
    <div class="buttons">
      <button type="button" onClick=${() => dialog.current?.close()}>${state.isDone ? "Close" : "Cancel"}</button>
      ${!state.isDone && html`<button class="primary" disabled=${state.isBusy}>${label}</button>`}
    </div>
  </form></dialog>`;
}
