// The user's unapplied text. It is kept outside the editor, so that it survives errors, reconnects
// and a new login. It is kept only in memory, because it may hold a Secret's values.
import { hello } from "../client/socket.js";
import { signal } from "../vendor/core.js";

/** @typedef {{original: string, text: string}} Draft `original` is the text before the edits. */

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
  current.value = draft.text === draft.original ? null : { key: keyOf(target), draft };
}

export function discardDraft() {
  current.value = null;
}
