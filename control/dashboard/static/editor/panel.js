// The YAML editor. Nothing is applied before the user has seen the difference and the plan.
import { Confirmation } from "../actions/confirmation.js";
import { may } from "../client/rights.js";
import { request } from "../client/socket.js";
import { YamlView } from "../panels/documents.js";
import { leaveGuard, navigate } from "../shell/router.js";
import { Button, CopyButton } from "../ui/controls.js";
import { Dialog } from "../ui/dialog.js";
import { plural, sentence } from "../ui/format.js";
import { Card } from "../ui/layout.js";
import { EmptyState, Loading, Notice, Warnings } from "../ui/states.js";
import { html, useLayoutEffect, useState } from "../vendor/core.js";
import { CodeEditor, Difference } from "./code.js";
import { ChangesToRepeat, ConflictDialog } from "./conflicts.js";
import { discardDraft, draftOf, keepDraft } from "./drafts.js";

/** The parts of an object's YAML that change without anyone editing it. */
const VOLATILE = /^status:.*\n( .*\n|\n)*|^ {2}(resourceVersion|generation): .*\n/gm;

/** @typedef {{yaml: string, original: string, namespace: string}} Edit */
/** @typedef {{edit: Edit, results: string[], plan: string[], warnings?: string[]}} Review */
/** @typedef {import("./conflicts.js").Conflicts} Conflicts */

/** @param {{target: Target, text: string}} props `text` is "" if the object does not exist. */
export function YamlPanel({ target, text }) {
  const [isRevealed, setRevealed] = useState(false);
  const mayEdit = may("patch", target.resource, target.namespace, target.name);
  if (target.resource === "secrets" && !isRevealed)
    return html`
      <${Card}>
        <${EmptyState} icon="secrets" title="This Secret's values are hidden">
          Its YAML contains them, encoded in base64 but not encrypted.
          <span class="suggested"><${Button} icon="reveal" onClick=${() => setRevealed(true)}>Show the values<//></span>
        <//>
      <//>
    `;
  if (mayEdit === undefined) return html`<${Loading} />`;
  if (!mayEdit) return html`<${YamlView} text=${text} />`;
  return html`<${Editor} target=${target} text=${text} namespace=${target.namespace} />`;
}

/**
 * The editor follows `text` until the user changes it.
 * @param {{target: Target, text: string, namespace: string, onApplied?: () => void}} props A target
 *   without a name creates objects, by default in `namespace`.
 */
export function Editor({ target, text, namespace, onApplied }) {
  const draft = draftOf(target);
  const isNew = !target.name;
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState("");
  const [review, setReview] = useState(/** @type {Review | null} */ (null));
  const [found, setFound] = useState(/** @type {Conflicts | null} */ (null));
  const [isDiscarding, setDiscarding] = useState(false);

  async function plan() {
    const latest = draftOf(target);
    if (busy || !(latest || isNew)) return;
    const original = isNew ? "" : (latest?.original ?? text);
    const edit = { yaml: latest?.text ?? text, original, namespace };
    setBusy(true);
    setError("");
    await request({ edit: { ...edit, apply: false } }).then(
      (reply) => {
        setFound(reply.conflicts ? reply : null);
        setReview(reply.conflicts ? null : { edit, ...reply });
      },
      (failure) => setError(sentence(failure.message)),
    );
    setBusy(false);
  }

  /** @param {string} edited */
  const onChange = (edited) =>
    keepDraft(target, { original: text, ...draftOf(target), text: edited });
  /** @param {Conflicts} reply */
  function rebase({ conflicts, stored, merged }) {
    keepDraft(target, { original: stored, text: merged, conflicts });
    setFound(null);
  }
  function discard() {
    discardDraft();
    setError("");
    setDiscarding(false);
  }

  return html`
    <div class="toolbar">
      <${Button} variant="primary" icon="check" busy=${busy} disabled=${!draft && !isNew} onClick=${plan}>${isNew ? "Review" : "Review changes"}<//>
      <${Button} disabled=${!draft} onClick=${() => setDiscarding(true)}>Discard<//>
      <span role="status">${draft && html`<span class="badge warning">Not applied</span>`}</span>
      <span class="spacer" />
      <span class="muted key-hint"><kbd>Ctrl</kbd> <kbd>S</kbd> reviews</span>
      <span class="muted key-hint"><kbd>Esc</kbd> then <kbd>Tab</kbd> leaves the editor</span>
      <${CopyButton} text=${draft?.text ?? text} />
    </div>
    ${draft && !isNew && html`<${ChangedMeanwhile} original=${draft.original} live=${text} />`}
    ${error && html`<${Notice} tone="bad">${error}<//>`}
    <${ChangesToRepeat} conflicts=${draft?.conflicts ?? []} />
    <${CodeEditor} text=${draft?.text ?? text} onChange=${onChange} onSave=${plan} />
    ${review && html`<${ReviewDialog} review=${review} name=${target.name} live=${text} onApplied=${onApplied} onConflict=${plan} onClose=${() => setReview(null)} />`}
    ${found && html`<${ConflictDialog} conflicts=${found.conflicts} onContinue=${() => rebase(found)} onClose=${() => setFound(null)} />`}
    ${isDiscarding && html`<${DiscardDialog} onDiscard=${discard} onClose=${() => setDiscarding(false)} />`}
    ${draft && html`<${LeaveWarning} />`}
  `;
}

/** @param {{original: string, live: string, brief?: boolean}} props */
function ChangedMeanwhile({ original, live, brief }) {
  const [isShown, setShown] = useState(false);
  const [before, after] = [original, live].map((text) => text.replace(VOLATILE, ""));
  if (!live)
    return html`<${Notice} tone="bad">This object was deleted while you were editing it. Copy your text if you need it.<//>`;
  if (before === after) return null;
  return html`
    <${Notice}>
      This object has changed since you began editing. Those changes are kept: if you have changed the same value, list or file, nothing is applied.${" "}
      ${!brief && html`<button class="text-button" onClick=${() => setShown(true)}>Show what changed</button>`}
    <//>
    ${isShown && html`<${Dialog} wide title="Changes since you began editing" onClose=${() => setShown(false)}><${Difference} before=${before} after=${after} /><//>`}
  `;
}

/**
 * @param {{review: Review, name: string, live: string, onApplied?: () => void,
 *   onConflict: () => void, onClose: () => void}} props
 */
function ReviewDialog({ review, name, live, onApplied, onConflict, onClose }) {
  const { edit, results, plan, warnings = [] } = review;
  const [isApplying, setApplying] = useState(false);
  async function run() {
    setApplying(true);
    const applied = await request({ edit: { ...edit, apply: true } })
      .catch((failure) => {
        if (failure.reason === "Conflict") onConflict();
        throw failure;
      })
      .finally(() => setApplying(false));
    discardDraft();
    onApplied?.();
    return applied.results.join(", ");
  }
  return html`
    <${Confirmation} wide title=${name ? `Apply your changes to ${name}?` : `Create ${plural(results.length, "object")}?`} verb=${name ? "Apply" : "Create"} run=${run} onClose=${onClose}>
      ${name && !isApplying && html`<${ChangedMeanwhile} brief original=${edit.original} live=${live} />`}
      <h3>Difference</h3>
      <${Difference} before=${edit.original} after=${edit.yaml} />
      <h3>Plan</h3>
      <pre class="code output" tabindex="0" role="region" aria-label="Plan">${[...results, ...plan].join("\n")}</pre>
      <${Warnings} warnings=${warnings} />
    <//>
  `;
}

/** While this is rendered, leaving the page or its tab needs a confirmation. */
function LeaveWarning() {
  const [destination, setDestination] = useState("");
  useLayoutEffect(() => {
    leaveGuard.value = setDestination;
    return () => void (leaveGuard.value = null);
  }, []);
  function leave() {
    leaveGuard.value = null;
    discardDraft();
    navigate(destination);
  }
  return (
    destination && html`<${DiscardDialog} onDiscard=${leave} onClose=${() => setDestination("")} />`
  );
}

/** @param {{onDiscard: () => void, onClose: () => void}} props */
function DiscardDialog({ onDiscard, onClose }) {
  const footer = html`
    <${Button} autofocus onClick=${onClose}>Keep editing<//>
    <${Button} variant="danger" onClick=${onDiscard}>Discard<//>
  `;
  return html`<${Dialog} title="Discard your edits?" footer=${footer} onClose=${onClose}><p>They have not been applied, and will be lost.</p><//>`;
}
