// Short messages about the result of an action, which disappear by themselves.
import { html, signal } from "../vendor/core.js";
import { Icon } from "./icons.js";

const TOASTS_MAX = 4;
const SHOWN_MS = { good: 4_000, bad: 12_000 };

const toasts = signal(/** @type {{text: string, tone: string}[]} */ ([]));

/**
 * @param {string} text
 * @param {"good" | "bad"} [tone]
 */
export function toast(text, tone = "good") {
  const added = { text, tone };
  toasts.value = [...toasts.value, added].slice(-TOASTS_MAX);
  setTimeout(
    () => (toasts.value = toasts.value.filter((shown) => shown !== added)),
    SHOWN_MS[tone],
  );
}

export function Toasts() {
  return html`
    <div class="toasts" aria-live="polite">
      ${toasts.value.map(
        (shown) => html`
        <div key=${shown} class="toast ${shown.tone}">
          <${Icon} name=${shown.tone === "good" ? "healthy" : "warning"} /><span>${shown.text}</span>
        </div>
      `,
      )}
    </div>
  `;
}
