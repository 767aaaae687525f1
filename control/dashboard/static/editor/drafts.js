// The user's unapplied text. It is kept outside the editor, so that it survives errors, reconnects
// and a new login. It is kept only in memory, because it may hold a Secret's values.
import { hello } from "../client/socket.js";
import { signal } from "../vendor/core.js";

/**
 * @typedef {object} Draft
 * @property {string} original The text before the edits.
 * @property {string} text
 * @property {import("./conflicts.js").EditConflict[]} [conflicts] Edits that `text` has lost.
 */

const current = signal(/** @type {{key: string, draft: Draft} | null} */ (null));
addEventListener("beforeunload", (event) => current.peek() && event.preventDefault());

/** @param {Target} target */
const keyOf = ({ resource, namespace, name }) =>
  JSON.stringify([hello.value?.user, resource, namespace, name]);

/** @param {Target} target Its name is "" for new objects. */
export const draftOf = (target) =>
  current.value?.key === keyOf(target) ? current.value.draft : undefined;

/** Keep a draft instead of any other. @param {Target} target @param {Draft} draft */
export function keepDraft(target, draft) {
  const isEmpty = draft.text === draft.original && !draft.conflicts;
  current.value = isEmpty ? null : { key: keyOf(target), draft };
}

export function discardDraft() {
  current.value = null;
}
