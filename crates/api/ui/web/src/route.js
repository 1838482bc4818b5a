// The screen is in the address after `#`, so that links, bookmarks and the back button work.

import { useEffect, useState } from "./html.js";

const SCREENS = ["now", "services", "service", "nodes", "node", "traffic", "history", "stack", "task", "upkeep"];

/** @param {string} screen @param {Omit<View, "screen">} [rest] */
export function link(screen, rest = {}) {
  const query = String(new URLSearchParams(Object.entries(rest).filter((it) => it[1])));
  return `#/${screen}${query && `?${query}`}`;
}

export function useRoute() {
  const [view, setView] = useState(current);
  useEffect(() => {
    const update = () => setView(current());
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  return view;
}

/** @returns {View} */
function current() {
  const [, screen = "", query] = /^#\/(\w+)(?:\?(.*))?$/.exec(location.hash) ?? [];
  const given = new URLSearchParams(query);
  return {
    screen: SCREENS.includes(screen) ? screen : "now",
    service: given.get("service") ?? "",
    node: given.get("node") ?? "",
    stack: given.get("stack") ?? "",
    task: given.get("task") ?? "",
    warnings: String(given.get("warnings") === "true"),
  };
}
