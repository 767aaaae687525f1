// The dialog that asks before an action, runs it, and shows the control node's error if it fails.
import { Button } from "../ui/controls.js";
import { Dialog, InView } from "../ui/dialog.js";
import { FieldsRejected } from "../ui/form.js";
import { sentence } from "../ui/format.js";
import { Notice } from "../ui/states.js";
import { toast } from "../ui/toasts.js";
import { html, useLayoutEffect, useRef, useState } from "../vendor/core.js";

/**
 * @typedef {object} ActionProps
 * @property {import("../client/discovery.js").Kind} kind
 * @property {Target} target
 * @property {any} object The live object.
 * @property {() => void} onClose
 */

/**
 * Return `submit`, which calls `run` unless it is running, and the notice about its last failure.
 * `isShown` returns whether the form is still on the page. If it is not, a failure is a toast.
 * @param {() => Promise<void>} run
 */
export function useSubmission(run) {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState("");
  const shown = useRef(true);
  useLayoutEffect(() => () => void (shown.current = false), []);

  /** @param {Event} [event] */
  async function submit(event) {
    event?.preventDefault();
    if (busy) return;
    setBusy(true);
    setError("");
    try {
      await run();
    } catch (failure) {
      const message = sentence(/** @type {Error} */ (failure).message);
      if (!shown.current) toast(message, "bad");
      else if (!(failure instanceof FieldsRejected)) setError(message);
    }
    setBusy(false);
  }
  const notice = error && html`<${InView}><${Notice} tone="bad">${error}<//><//>`;
  return { submit, busy, notice, isShown: () => shown.current };
}

/**
 * A dialog with "Cancel" and a button that submits it. A request that was sent cannot be taken
 * back, so every way to cancel then says that it is too late, and only a further button closes it.
 * A dangerous action starts with the focus on "Cancel", so that Enter does not confirm it.
 * @param {{title: string, verb: string, submission: ReturnType<typeof useSubmission>,
 *   onClose: () => void, danger?: boolean, disabled?: boolean, wide?: boolean, children: Markup}} props
 */
export function FormDialog({ title, verb, submission, onClose, danger, disabled, wide, children }) {
  const { submit, busy, notice } = submission;
  const [hasCancelled, setCancelled] = useState(false);
  useLayoutEffect(() => setCancelled(false), [busy]);
  const cancel = () => (busy ? setCancelled(true) : onClose());
  const isTooLate = busy && hasCancelled;
  const footer = html`
    <${Button} autofocus=${danger} disabled=${isTooLate} onClick=${cancel}>Cancel<//>
    <${Button} type="submit" variant=${danger ? "danger" : "primary"} busy=${busy} disabled=${disabled}>${verb}<//>
  `;
  return html`
    <${Dialog} title=${title} wide=${wide} busy=${busy} footer=${footer} onClose=${cancel} onSubmit=${submit}>
      ${children}
      ${notice}
      ${isTooLate && html`<${TooLate} onClose=${onClose} />`}
    <//>
  `;
}

/** @param {{onClose: () => void}} props */
function TooLate({ onClose }) {
  return html`
    <${InView}>
      <div role="alert">
        <${Notice}>
          It is too late to cancel: the request was sent, and takes effect unless it fails.${" "}
          <button type="button" class="text-button" onClick=${onClose}>Continue in the background</button>
        <//>
      </div>
    <//>
  `;
}

/**
 * @param {{title: string, verb: string, run: () => Promise<string>, onClose: () => void,
 *   danger?: boolean, disabled?: boolean, wide?: boolean, children: Markup}} props `run` performs
 *   the action, and returns a sentence about its result.
 */
export function Confirmation({ run, ...props }) {
  const submission = useSubmission(async () => {
    if (props.disabled) return;
    toast(await run());
    if (submission.isShown()) props.onClose(); // Otherwise another dialog may be open by now.
  });
  return html`<${FormDialog} ...${props} submission=${submission} />`;
}

/** Name an object, as in "the Deployment web in shop". @param {{kind: {kind: string}, target: Target}} props */
export function Subject({ kind, target: { namespace, name } }) {
  return html`the ${kind.kind} <strong>${name}</strong>${namespace && html` in <strong>${namespace}</strong>`}`;
}
