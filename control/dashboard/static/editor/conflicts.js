// What the editor shows if someone else has changed the same value, list or file as the user.
import { Button } from "../ui/controls.js";
import { Dialog } from "../ui/dialog.js";
import { Notice } from "../ui/states.js";
import { html } from "../vendor/core.js";
import { Difference } from "./code.js";

/** @typedef {{path: string, original: string, edited: string, stored: string}} EditConflict */
/**
 * @typedef {object} Conflicts
 * @property {EditConflict[]} conflicts
 * @property {string} stored The YAML of the object as it is now.
 * @property {string} merged That with the user's other changes.
 */

/** @param {{conflicts: EditConflict[], onContinue: () => void, onClose: () => void}} props */
export function ConflictDialog({ conflicts, onContinue, onClose }) {
  const footer = html`
    <${Button} autofocus onClick=${onClose}>Cancel<//>
    <${Button} variant="primary" onClick=${onContinue}>Edit the current version<//>
  `;
  return html`
    <${Dialog} wide title="Your changes cannot be applied" footer=${footer} onClose=${onClose}>
      <${Notice} tone="bad">Someone else has changed this object since you began editing, and your text would undo these changes.<//>
      ${conflicts.map(
        ({ path, original, stored }) => html`
        <h3>Their change of <code>${path}</code></h3>
        <${Difference} before=${original} after=${stored} />
      `,
      )}
      <p>Continue with the current version, which gets your other changes. The editor then shows the changes that you need to make again.</p>
    <//>
  `;
}

/** @param {{conflicts: EditConflict[]}} props */
export function ChangesToRepeat({ conflicts }) {
  return conflicts.map(
    ({ path, original, edited }) => html`
    <${Notice}>Your change of <code>${path}</code> is not in the current version. Make it again if you still need it.<//>
    <${Difference} before=${original} after=${edited} />
  `,
  );
}
