// Buttons and form fields.
import { html, useEffect, useRef, useState } from "../vendor/core.js";
import { Icon } from "./icons.js";
import { toast } from "./toasts.js";

const TYPING_PAUSE_MS = 150;

/**
 * Other properties go to the <button>. A button without text needs a `label`.
 * @param {{variant?: "primary" | "danger" | "quiet", icon?: string, label?: string, busy?: boolean,
 *   disabled?: boolean, children?: Markup}} props
 */
export function Button({ variant, icon, label, busy, disabled, children, ...attributes }) {
  return html`
    <button type="button" class="button ${variant ?? ""} ${children ? "" : "icon-only"}"
      aria-label=${label} title=${label} disabled=${disabled || busy} ...${attributes}>
      ${busy ? html`<span class="spinner" />` : icon && html`<${Icon} name=${icon} />`}${children}
    </button>
  `;
}

/** @param {{text: string, label?: string}} props */
export function CopyButton({ text, label = "Copy" }) {
  const copy = () =>
    navigator.clipboard.writeText(text).then(
      () => toast("Copied."),
      () => toast("The browser did not allow copying.", "bad"),
    );
  return html`<${Button} variant="quiet" icon="copy" label=${label} onClick=${copy} />`;
}

/**
 * @param {{label: string, icon?: string, value: string, options: string[][],
 *   onChange: (value: string) => void}} props Each option is a value and its text. Other
 *   properties go to the <select>.
 */
export function Select({ label, icon, value, options, onChange, ...attributes }) {
  return html`
    <span class="select ${icon ? "with-icon" : ""}">
      ${icon && html`<${Icon} name=${icon} />`}
      <select aria-label=${label} value=${value} ...${attributes} onChange=${(/** @type {any} */ event) => onChange(event.currentTarget.value)}>
        ${options.map(([option, text]) => html`<option key=${option} value=${option}>${text}</option>`)}
      </select>
      <${Icon} name="down" />
    </span>
  `;
}

/** @param {{checked: boolean, onChange: (checked: boolean) => void, children: Markup}} props */
export function Switch({ checked, onChange, children }) {
  return html`
    <button type="button" class="switch" role="switch" aria-checked=${checked} onClick=${() => onChange(!checked)}>
      <span class="switch-track" />${children}
    </button>
  `;
}

/**
 * The field that "/" focuses. It reports its text when the user pauses.
 * @param {{label: string, value: string, onChange: (value: string) => void}} props
 */
export function SearchField({ label, value, onChange }) {
  const [draft, setDraft] = useState(/** @type {string | null} */ (null));
  const timer = useRef(0);
  useEffect(() => () => clearTimeout(timer.current), []);

  /** @param {{currentTarget: HTMLInputElement}} event */
  function onInput({ currentTarget: { value: text } }) {
    setDraft(text);
    clearTimeout(timer.current);
    timer.current = setTimeout(() => {
      onChange(text);
      setDraft(null);
    }, TYPING_PAUSE_MS);
  }

  /** @param {KeyboardEvent} event */
  function onKeyDown(event) {
    if (event.key !== "Escape" && event.key !== "Enter") return;
    event.preventDefault();
    document.querySelector("main")?.focus();
  }

  return html`
    <span class="search">
      <${Icon} name="search" />
      <input type="search" data-search aria-label=${label} placeholder=${label} spellcheck=${false}
        value=${draft ?? value} onInput=${onInput} onKeyDown=${onKeyDown} />
      <kbd aria-hidden="true">/</kbd>
    </span>
  `;
}
