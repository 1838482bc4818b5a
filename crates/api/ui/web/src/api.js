// Requests to the server that has sent the page. The token travels in a header, never in a cookie: browsers send cookies to
// every port of a host, published services included.

const TOKEN = "netd-token";
/** Milliseconds without a byte after which a stream is lost. The server sends one every five seconds. */
const SILENCE = 15_000;

export class Refusal extends Error {
  /** @param {number} status @param {string} message */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** The token of a link ends with `netctl ui`, and all tabs share it. One that a person has typed stays in its tab. */
export const token = {
  get: () => sessionStorage.getItem(TOKEN) ?? localStorage.getItem(TOKEN),
  /** @param {string} secret */
  type: (secret) => sessionStorage.setItem(TOKEN, secret),
  /** @param {string} code */
  async redeem(code) {
    localStorage.setItem(TOKEN, (await call("login", code)).Secret);
    sessionStorage.removeItem(TOKEN);
  },
  forget() {
    sessionStorage.removeItem(TOKEN);
    localStorage.removeItem(TOKEN);
  },
};

/** Returns the JSON answer. A call with a body is a POST. @param {string} path @param {unknown} [body] */
export async function call(path, body) {
  return (await request(path, body === undefined ? {} : { method: "POST", body: JSON.stringify(body) })).json();
}

/**
 * Passes the lines of a screen's stream to `take`, until it ends.
 * @param {View} view
 * @param {AbortController} control
 * @param {(lines: {name: string, value: unknown, error: string | null}[]) => void} take
 */
export async function stream(view, control, take) {
  const arm = () => setTimeout(() => control.abort(), SILENCE);
  let watchdog = arm();
  try {
    const { body } = await request(`view?${new URLSearchParams({ ...view })}`, { signal: control.signal });
    const reader = /** @type {ReadableStream} */ (body).pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      clearTimeout(watchdog);
      watchdog = arm();
      const lines = (rest + chunk.value).split("\n");
      rest = lines.pop() ?? "";
      take(lines.filter(Boolean).map((it) => JSON.parse(it)));
    }
  } finally {
    clearTimeout(watchdog);
  }
}

/** Lines of a log that end at the present. @param {Record<string, string>} query @returns {Promise<LogEvent[]>} */
export async function pastLog(query) {
  const text = await (await request(`logs?${new URLSearchParams(query)}`, {})).text();
  return text
    .split("\n")
    .filter(Boolean)
    .map((it) => JSON.parse(it));
}

/** @param {unknown} error */
export const explain = (error) => (error instanceof Refusal ? error.message : "the server does not answer");

/** @param {string} path @param {RequestInit} options */
async function request(path, options) {
  const secret = token.get();
  const headers = new Headers(secret ? { authorization: `Bearer ${secret}` } : {});
  const response = await fetch(`api/${path}`, { ...options, headers });
  if (!response.ok) {
    const body = await response.json().catch(() => ({ message: response.statusText }));
    throw new Refusal(response.status, body.message);
  }
  return response;
}
