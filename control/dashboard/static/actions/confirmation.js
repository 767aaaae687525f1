// The dialog that asks before an action, runs it, and shows the control node's error if it fails.
import { Button } from "../ui/controls.js";
import { Dialog } from "../ui/dialog.js";
import { sentence } from "../ui/format.js";
import { Notice } from "../ui/states.js";
import { toast } from "../ui/toasts.js";
import { html, useState } from "../vendor/core.js";

/**
 * @typedef {object} ActionProps
 * @property {import("../client/discovery.js").Kind} kind
 * @property {Target} target
 * @property {any} object The live object.
 * @property {() => void} onClose
 */

/**
 * A dangerous action starts with the focus on "Cancel", so that Enter does not confirm it.
 * @param {{title: string, verb: string, run: () => Promise<string>, onClose: () => void,
 *   danger?: boolean, disabled?: boolean, wide?: boolean, children: Markup}} props `run` performs
 *   the action, and returns a sentence about its result.
 */
export function Confirmation({ title, verb, run, onClose, danger, disabled, wide, children }) {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState("");

  async function submit() {
    if (busy || disabled) return;
    setBusy(true);
    setError("");
    try {
      toast(await run());
      onClose();
    } catch (failure) {
      setError(sentence(/** @type {Error} */ (failure).message));
      setBusy(false);
    }
  }

  const footer = html`
    <${Button} autofocus=${danger} onClick=${onClose}>Cancel<//>
    <${Button} type="submit" variant=${danger ? "danger" : "primary"} busy=${busy} disabled=${disabled}>${verb}<//>
  `;
  return html`
    <${Dialog} title=${title} wide=${wide} footer=${footer} onClose=${onClose} onSubmit=${submit}>
      ${children}
      ${error && html`<${Notice} tone="bad">${error}<//>`}
    <//>
  `;
}

/** Name an object, as in "the Deployment web in shop". @param {{kind: {kind: string}, target: Target}} props */
export function Subject({ kind, target: { namespace, name } }) {
  return html`the ${kind.kind} <strong>${name}</strong>${namespace && html` in <strong>${namespace}</strong>`}`;
}
