// Small pieces of text: ages, health, and users' text with links.
import { html, signal } from "../vendor/core.js";
import { dateAndTime, duration } from "./format.js";
import { Icon } from "./icons.js";

const now = signal(Date.now() / 1000);
setInterval(() => document.hidden || (now.value = Date.now() / 1000), 1000);

/** The time since `time`, in Unix seconds. @param {{time: number, suffix?: string}} props */
export function Age({ time, suffix = "" }) {
  return html`<time title=${dateAndTime(time)}>${duration(now.value - time)}${suffix}</time>`;
}

/** @type {Record<string, {tone: string, icon: string}>} */
const HEALTH = {
  Healthy: { tone: "good", icon: "healthy" },
  Progressing: { tone: "info", icon: "progressing" },
  Degraded: { tone: "bad", icon: "warning" },
  Suspended: { tone: "neutral", icon: "paused" },
};

/** @param {string} health */
export const healthStyle = (health) => HEALTH[health] ?? { tone: "neutral", icon: "unknown" };

/** @param {{health: string}} props */
export function HealthBadge({ health }) {
  const { tone, icon } = healthStyle(health);
  return html`<span class="badge ${tone}"><${Icon} name=${icon} />${health}</span>`;
}

const STATUS_TONES = Object.entries({
  bad: /Err|BackOff|Fail|OOM|NotReady|Evicted|Lost|Damaged|Invalid|Unknown|ExitCode/,
  warning: /Pending|Creating|Init|Terminating|Disabled|Warning|Gated|Released/,
  good: /^(Running|Ready|Active|Bound|Available)$/,
});

/** A status from a table's cell, such as "Running". @param {{status: string}} props */
export function Status({ status }) {
  const tone = STATUS_TONES.find(([, pattern]) => pattern.test(status))?.[0] ?? "neutral";
  return html`<span class="status ${tone}"><span class="dot ${tone}" />${status}</span>`;
}

/** Users' text, in which only http and https URLs become links. @param {{text: string}} props */
export function Linked({ text }) {
  return text
    .split(/(\bhttps?:\/\/[^\s"'<>,*]*[^\s"'<>,*.:;)])/)
    .map((part, index) =>
      index % 2
        ? html`<a class="underlined" href=${part} target="_blank" rel="noopener noreferrer">${part}</a>`
        : part,
    );
}
