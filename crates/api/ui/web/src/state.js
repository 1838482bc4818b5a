// The data of the open screen. A visible tab has one stream; a hidden one has none, since browsers allow a host six.

import { explain, Refusal, stream } from "./api.js";
import { useEffect, useState } from "./html.js";

/** Milliseconds between two attempts to connect. */
const RETRY = 1000;
/** Milliseconds between two drawings of a screen whose data is unchanged. */
const TICK = 5000;
/** Lines of a log that the page keeps. */
const MAX_LINES = 1000;

/**
 * The parts that have arrived, and why no more do; `lost` is empty while the stream works.
 * @param {View} view
 * @param {(message: string) => void} onRefused is called when the token is not accepted
 */
export function useView(view, onRefused) {
  const key = JSON.stringify(view);
  const [state, setState] = useState({ key, parts: /** @type {Parts} */ ({}) });
  const [lost, setLost] = useState("");
  const isVisible = useVisibility();
  useTick(isVisible);
  useEffect(() => {
    let control = new AbortController();
    let isOpen = isVisible;
    const follow = async () => {
      while (isOpen) {
        control = new AbortController();
        const error = await stream(view, control, (lines) => {
          setLost("");
          if (lines.length > 0) setState((old) => ({ key, parts: lines.reduce(apply, own(old, key)) }));
        }).catch((error) => error);
        if (!isOpen) return;
        if (error instanceof Refusal && [401, 403].includes(error.status)) return onRefused(error.message);
        setLost(error ? explain(error) : "the server has ended the connection");
        await new Promise((resolve) => setTimeout(resolve, RETRY));
      }
    };
    follow();
    return () => {
      isOpen = false;
      control.abort();
    };
  }, [key, isVisible]);
  return { parts: own(state, key), lost };
}

/** Of another screen's parts, only those remain that all screens have. @param {{key: string, parts: Parts}} state @param {string} key */
function own({ key: old, parts }, key) {
  return old === key ? parts : { role: parts.role, overview: parts.overview };
}

/** @param {Parts} parts @param {{name: string, value: unknown, error: string | null}} line @returns {Parts} */
function apply(parts, { name, value, error }) {
  if (name === "lines") {
    const lines = [...(parts.logs?.value ?? []), .../** @type {LogEvent[]} */ (value)];
    return { ...parts, logs: { value: lines.slice(-MAX_LINES) } };
  }
  return { ...parts, [name]: error ? { ...parts[/** @type {keyof Parts} */ (name)], error } : { value } };
}

/** Draws the screen again as time passes: ages and the day of a time change without a new part. @param {boolean} isVisible */
function useTick(isVisible) {
  const [, setTime] = useState(0);
  useEffect(() => {
    if (!isVisible) return;
    const timer = setInterval(() => setTime(Date.now()), TICK);
    return () => clearInterval(timer);
  }, [isVisible]);
}

function useVisibility() {
  const [isVisible, setVisible] = useState(!document.hidden);
  useEffect(() => {
    const update = () => setVisible(!document.hidden);
    document.addEventListener("visibilitychange", update);
    return () => document.removeEventListener("visibilitychange", update);
  }, []);
  return isVisible;
}
