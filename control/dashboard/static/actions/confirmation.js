// The dialog that asks before an action, runs it, and shows the control node's error if it fails.
import { Button } from "../ui/controls.js";
import { Dialog } from "../ui/dialog.js";
import { FieldsRejected } from "../ui/form.js";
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
 * Return `submit`, which calls `run` unless it is running, and the notice about its last failure.
 * @param {() => Promise<void>} run
 */
export function useSubmission(run) {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState("");

  /** @param {Event} [event] */
  async function submit(event) {
    event?.preventDefault();
    if (busy) return;
    setBusy(true);
    setError("");
    try {
      await run();
    } catch (failure) {
      if (!(failure instanceof FieldsRejected))
        setError(sentence(/** @type {Error} */ (failure).message));
    }
    setBusy(false);
  }
  return { submit, busy, notice: error && html`<${Notice} tone="bad">${error}<//>` };
}

/**
 * A dangerous action starts with the focus on "Cancel", so that Enter does not confirm it.
 * @param {{title: string, verb: string, run: () => Promise<string>, onClose: () => void,
 *   danger?: boolean, disabled?: boolean, wide?: boolean, children: Markup}} props `run` performs
 *   the action, and returns a sentence about its result.
 */
export function Confirmation({ title, verb, run, onClose, danger, disabled, wide, children }) {
  const { submit, busy, notice } = useSubmission(async () => {
    if (disabled) return;
    toast(await run());
    onClose();
  });
  const footer = html`
    <${Button} autofocus=${danger} onClick=${onClose}>Cancel<//>
    <${Button} type="submit" variant=${danger ? "danger" : "primary"} busy=${busy} disabled=${disabled}>${verb}<//>
  `;
  return html`
    <${Dialog} title=${title} wide=${wide} footer=${footer} onClose=${onClose} onSubmit=${submit}>
      ${children}
      ${notice}
    <//>
  `;
}

/** Name an object, as in "the Deployment web in shop". @param {{kind: {kind: string}, target: Target}} props */
export function Subject({ kind, target: { namespace, name } }) {
  return html`the ${kind.kind} <strong>${name}</strong>${namespace && html` in <strong>${namespace}</strong>`}`;
}
