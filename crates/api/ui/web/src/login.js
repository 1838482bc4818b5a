// The screen for a client without a valid token.

import { token } from "./api.js";
import { html } from "./html.js";

/** @param {{message: string, onDone: () => void}} props */
export function Login({ message, onDone }) {
  /** @param {SubmitEvent & {currentTarget: HTMLFormElement}} event */
  const submit = (event) => {
    event.preventDefault();
    token.type(String(new FormData(event.currentTarget).get("token")).trim());
    onDone();
  };
  // Only `ui_address` has TLS, and only that takes the cluster's tokens.
  const form = html`<form onSubmit=${submit}>
      <label>Token <input name="token" type="password" autocomplete="off" pattern=" *[!-~]+ *" required autofocus /></label>
      <button class="primary">Sign in</button>
    </form>
    <p class="muted">An administrator creates a token on a manager:</p>
    <pre class="command">netctl token create NAME --role operate</pre>`;
  const hint = html`<p class="muted">Open the link that this command prints on a manager:</p>
    <pre class="command">netctl ui</pre>`;
  return html`<main class="login"><div class="card">
    <h1><img src="icon.svg" alt="" width="32" height="32" /> Sign in to netd</h1>
    ${message && html`<p class="notice bad" role="alert">${message}</p>`}
    ${location.protocol === "https:" ? form : hint}
  </div></main>`;
}
