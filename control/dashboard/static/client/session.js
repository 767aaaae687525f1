// The token of the user's session. It is kept in localStorage and never in a cookie, so the browser does
// not send it with requests that other sites make.
import { batch, signal } from "../vendor/core.js";

const KEY = "holdfast.token";
const SESSION_PREFIX = "holdfast-session.";

// Any other token may be valid for years, and signing out cannot end it.
if (!localStorage.getItem(KEY)?.startsWith(SESSION_PREFIX)) localStorage.removeItem(KEY);

/** The token, or "" if the user is signed out. */
export const token = signal(localStorage.getItem(KEY) ?? "");
/** Why the last session ended, for the login page, or "". */
export const endReason = signal("");

// Signing in or out in one tab applies to all of them.
addEventListener("storage", () => (token.value = localStorage.getItem(KEY) ?? ""));

/** @param {string} newToken */
export function startSession(newToken) {
  localStorage.setItem(KEY, newToken);
  batch(() => {
    endReason.value = "";
    token.value = newToken;
  });
}

/** Forget the token. */
export function endSession(reason = "Your session has ended. Sign in again.") {
  localStorage.removeItem(KEY);
  batch(() => {
    endReason.value = reason;
    token.value = "";
  });
}
