// The frame of the page: sign-in, navigation, the theme, and the state of the connection.

import { render } from "../vendor/preact.js";
import { explain, token } from "./api.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "./html.js";
import { Login } from "./login.js";
import { Await } from "./parts/basics.js";
import { link, useRoute } from "./route.js";
import { History } from "./screens/history.js";
import { NodeScreen } from "./screens/node.js";
import { Nodes } from "./screens/nodes.js";
import { Now } from "./screens/now.js";
import { ServiceScreen } from "./screens/service.js";
import { Services } from "./screens/services.js";
import { StackScreen } from "./screens/stack.js";
import { TaskScreen } from "./screens/task.js";
import { Traffic } from "./screens/traffic.js";
import { Upkeep } from "./screens/upkeep.js";
import { useView } from "./state.js";

/** @type {Record<string, (props: ScreenProps) => unknown>} */
const SCREENS = {
  now: Now,
  services: Services,
  service: ServiceScreen,
  nodes: Nodes,
  node: NodeScreen,
  traffic: Traffic,
  history: History,
  stack: StackScreen,
  task: TaskScreen,
  upkeep: Upkeep,
};
const TABS = {
  now: "Now",
  services: "Services",
  nodes: "Nodes",
  traffic: "Traffic",
  upkeep: "Upkeep",
  history: "History",
};
const THEME = "netd-theme";

/** @param {{message: string}} props */
function App({ message }) {
  const [refusal, setRefusal] = useState(token.get() ? null : message);
  /** @param {string} message */
  const signOut = (message) => {
    token.forget();
    setRefusal(message);
  };
  return refusal === null
    ? html`<${Frame} signOut=${signOut} />`
    : html`<${Login} message=${refusal} onDone=${() => setRefusal(null)} />`;
}

/** @param {{signOut: (message: string) => void}} props */
function Frame({ signOut }) {
  const view = useRoute();
  const { parts, lost } = useView(view, signOut);
  const [overview, role] = [parts.overview?.value, parts.role?.value];
  const wrong = overview?.Problems.filter((problem) => !problem.EffectOf).length ?? 0;
  const [, tab = TABS.services] = Object.entries(TABS).find(([name]) => name.startsWith(view.screen)) ?? [];
  const name = { service: view.service, node: view.node, stack: view.stack, task: view.task }[view.screen];
  const place = `${view.screen}/${name}`;
  const main = useRef(/** @type {HTMLElement | null} */ (null));
  useEffect(() => {
    document.title = `${wrong ? `(${wrong}) ` : ""}${name ?? tab} · netd`;
  }, [wrong, place]);
  useLayoutEffect(() => {
    scrollTo(0, 0);
    // A link inside the old screen has gone, and the focus with it.
    if (name && document.activeElement === document.body) main.current?.focus({ preventScroll: true });
  }, [place]);

  const [tone, state] = lost ? ["bad", "Disconnected"] : overview ? ["good", "Live"] : ["plain", "Connecting"];
  const canOperate = role === "operate" || role === "admin";
  return html`<header>
      <a class="brand" href=${link("now")}><img src="icon.svg" alt="" width="26" height="26" />netd</a>
      <nav aria-label="Screens">
        ${Object.entries(TABS).map(
          ([screen, title]) => html`<a href=${link(screen)} aria-current=${title === tab ? "page" : undefined}>
            ${title}${screen === "now" && wrong > 0 && html`<span class="bubble" title="Problems">${wrong}</span>`}
          </a>`,
        )}
      </nav>
      <div class="session">
        <span class="badge ${tone}" role="status">${state}</span>
        ${overview && html`<span class="muted wide">${overview.Manager} · role ${role}</span>`}
        <button class="quiet" onClick=${switchTheme} aria-label="Switch between light and dark" title="Light or dark">◐</button>
        <button class="quiet" onClick=${() => signOut("")}>Sign out</button>
      </div>
    </header>
    <main ref=${main} tabindex="-1" class=${lost ? "outdated" : ""}>
      ${lost && html`<p class="notice bad" role="alert"><b>Not live:</b> ${lost}. The page keeps trying.</p>`}
      ${
        overview?.HasQuorum === false &&
        html`<p class="notice warn" role="alert"><b>No quorum.</b> This is the last state that ${overview.Manager} knows.
          Tasks keep running, but nothing can be changed.</p>`
      }
      <${Await} part=${parts.overview}>
        ${() => html`<${SCREENS[view.screen]} key=${place} ...${{ view, parts, overview, canOperate }} />`}
      <//>
    </main>`;
}

function switchTheme() {
  const theme = document.documentElement.dataset.theme === "dark" ? "light" : "dark";
  localStorage.setItem(THEME, theme);
  applyTheme();
}

const prefersDark = matchMedia("(prefers-color-scheme: dark)");

function applyTheme() {
  document.documentElement.dataset.theme = localStorage.getItem(THEME) ?? (prefersDark.matches ? "dark" : "light");
  dispatchEvent(new Event("themechange"));
}

/** Takes the code of a link out of the address and the browser's history, and draws the page. */
async function start() {
  const code = /^#code=(.*)$/.exec(location.hash)?.[1];
  let message = "";
  if (code !== undefined) {
    history.replaceState(null, "", link("now"));
    message = await token.redeem(code).then(() => "", explain);
  }
  render(html`<${App} key=${code} message=${message} />`, document.body);
}

prefersDark.addEventListener("change", applyTheme);
addEventListener("hashchange", () => location.hash.startsWith("#code=") && start());
applyTheme();
start();
