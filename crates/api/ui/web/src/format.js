// Numbers, times and commands as text.

/** @param {number} value */
export function bytes(value) {
  const power = Math.min(4, Math.max(0, Math.floor(Math.log2(value) / 10)));
  const scaled = value / 1024 ** power;
  return `${scaled.toFixed(power > 0 && scaled < 100 ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** @param {number} value */
export const count = (value) => value.toLocaleString("en");

/** @param {number} value @param {string} noun */
export const counted = (value, noun) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

/** @param {number} value */
export const percent = (value) => `${Number(value.toFixed(value < 10 ? 1 : 0))} %`;

/** @param {number} value */
export const micros = (value) => (value < 1000 ? `${value} µs` : `${(value / 1000).toFixed(1)} ms`);

/** The local time, with the day unless that is today. @param {string} time */
export function clock(time) {
  const date = new Date(time);
  const isToday = date.toDateString() === new Date().toDateString();
  const day = isToday ? "" : `${date.toLocaleDateString("en", { month: "short", day: "numeric" })}, `;
  return day + date.toLocaleTimeString("en-GB");
}

/** @param {string} time */
export function ago(time) {
  const minutes = Math.max(0, Math.floor((Date.now() - Date.parse(time)) / 60_000));
  if (minutes < 120) return `${counted(minutes, "minute")} ago`;
  return `${minutes < 2880 ? counted(Math.floor(minutes / 60), "hour") : counted(Math.floor(minutes / 1440), "day")} ago`;
}

/** @param {string} image */
export const withoutDigest = (image) => image.replace(/@sha256:\w+$/, "");

/** @param {Port[]} all */
export function ports(all) {
  const shown = all.slice(0, 3).map((it) => `${it.Port} → ${it.Target}/${it.Protocol}`);
  return [...shown, ...(all.length > 3 ? [`${all.length - 3} more`] : [])].join(", ");
}

/** A command line that a shell splits into these words. @param {string[]} words */
export const command = (...words) =>
  ["netctl", ...words].map((it) => (/^[\w.:=/@-]+$/.test(it) ? it : `'${it.replaceAll("'", "'\\''")}'`)).join(" ");
