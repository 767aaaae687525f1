// Numbers, sizes and times as text.

const LOCALE = "en-US";

/** @param {number} value */
export const count = (value) => value.toLocaleString(LOCALE);

/** Return "1 pod" or "2 pods". @param {number} value @param {string} noun */
export const plural = (value, noun) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

/** Round to three significant digits. @param {number} value */
export const rounded = (value) => value.toLocaleString(LOCALE, { maximumSignificantDigits: 3 });

/** Format CPU as Kubernetes does, such as "250m" or "1.5". @param {number} value */
export const cores = (value) =>
  value > 0 && value < 1 ? `${rounded(value * 1000)}m` : rounded(value);

/** @param {number} value */
export function bytes(value) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), units.length - 1);
  return `${rounded(value / 1024 ** power)} ${units[power]}`;
}

/** Format a length of time as kubectl's ages are, such as "5m" or "3h12m". @param {number} seconds */
export function duration(seconds) {
  const whole = Math.max(Math.floor(seconds), 0);
  const [minutes, hours, days] = [60, 3600, 86400].map((unit) => Math.floor(whole / unit));
  if (whole < 120) return `${whole}s`;
  if (minutes < 180) return `${minutes}m`;
  if (hours < 8) return `${hours}h${minutes % 60 ? `${minutes % 60}m` : ""}`;
  return hours < 48 ? `${hours}h` : `${days}d`;
}

/** @param {number} ms */
export const milliseconds = (ms) =>
  ms < 10_000
    ? `${ms < 10 ? +ms.toFixed(1) : count(Math.round(ms))} ms`
    : `${rounded(ms / 1000)} s`;

/** Format Unix seconds as the local time of day. @param {number} time */
export const timeOfDay = (time) => new Date(time * 1000).toTimeString().slice(0, 8);

/** Format Unix seconds as the local date, such as "2026-01-31". @param {number} time */
export function date(time) {
  const local = new Date(time * 1000);
  const parts = [local.getFullYear(), local.getMonth() + 1, local.getDate()];
  return parts.map((part) => String(part).padStart(2, "0")).join("-");
}

/** @param {number} time In Unix seconds. */
export const dateAndTime = (time) => `${date(time)} ${timeOfDay(time)}`;

/** Convert an RFC 3339 timestamp to Unix seconds. @param {string} timestamp */
export const unixTime = (timestamp) => Date.parse(timestamp) / 1000;

/**
 * Turn one of the control node's clauses into a sentence. A first word that may be a name, such
 * as "web-1", keeps its case.
 * @param {string} clause
 */
export function sentence(clause) {
  const text = clause.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase());
  return /[\w)"'`]$/.test(text) ? `${text}.` : text;
}

/** Remove a terminal's colour and cursor codes from a program's output. @param {string} output */
// eslint-disable-next-line no-control-regex -- terminal escape sequences start with ESC
export const plainText = (output) => output.replace(/\x1b\[[0-9;?]*[A-Za-z]|\r/g, "");
