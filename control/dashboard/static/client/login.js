// The ways to obtain a session: a one-time code, a pasted token, and OIDC's authorization code flow
// with PKCE.
import { signal } from "../vendor/core.js";
import { rest } from "./rest.js";
import { endSession, token } from "./session.js";

const OIDC_KEY = "holdfast.oidc";
const redirectUri = `${location.origin}/dashboard/`;

/** Set until the control node has ended the session. `error` is "" while it is being asked. */
export const unfinishedSignOut = signal(
  /** @type {{error: string, retry: () => void} | null} */ (null),
);

/**
 * Exchange the code of a login link for a token.
 * @param {string} code
 * @returns {Promise<string>}
 */
export async function redeemCode(code) {
  return (await rest("/dashboard/api/login", { body: { code }, bearer: "" })).token;
}

/**
 * Exchange a pasted token for that of a session.
 * @param {string} bearer
 * @returns {Promise<string>}
 */
export async function exchangeToken(bearer) {
  if (!/^[!-~]+$/.test(bearer)) throw new Error("A token has no spaces or special characters.");
  const reply = await rest("/dashboard/api/session", { method: "POST", bearer }).catch((error) => {
    throw error.code === 401 ? new Error("This token is not valid, or has expired.") : error;
  });
  return reply.token;
}

/**
 * Leave for the identity provider.
 * @param {string} issuer
 * @param {string} next The fragment to show after the login.
 */
export async function startOidc(issuer, next) {
  const [codeVerifier, state, nonce] = [randomText(), randomText(), randomText()];
  const digest = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(codeVerifier));
  const body = {
    issuer,
    redirectUri,
    state,
    nonce,
    codeChallenge: base64url(new Uint8Array(digest)),
  };
  const { url } = await rest("/dashboard/api/oidc/start", { body, bearer: "" });
  if (!/^https?:\/\//.test(url)) throw new Error("The identity provider's address is not a URL.");
  sessionStorage.setItem(OIDC_KEY, JSON.stringify({ issuer, codeVerifier, state, nonce, next }));
  location.assign(url);
}

/**
 * Finish the login with the identity provider's answer.
 * @param {URLSearchParams} answer
 * @returns {Promise<{token: string, next: string}>}
 */
export async function finishOidc(answer) {
  const { state, next, ...login } = JSON.parse(sessionStorage.getItem(OIDC_KEY) ?? "{}");
  sessionStorage.removeItem(OIDC_KEY);
  if (!state || answer.get("state") !== state) {
    throw new Error("This login was not started in this tab. Try again.");
  }
  const refusal = answer.get("error_description") ?? answer.get("error");
  if (refusal) throw new Error(`The identity provider refused the login: ${refusal}`);
  const body = { ...login, redirectUri, code: answer.get("code") };
  const reply = await rest("/dashboard/api/oidc/finish", { body, bearer: "" });
  return { token: reply.token, next };
}

/** Forget the token at once, also if the control node cannot be reached, and end its session. */
export function signOut() {
  const bearer = token.peek();
  async function attempt() {
    unfinishedSignOut.value = { error: "", retry: attempt };
    unfinishedSignOut.value = await rest("/dashboard/api/logout", { method: "POST", bearer }).then(
      () => null,
      ({ code, message }) => (code === 401 ? null : { error: message, retry: attempt }),
    );
  }
  endSession("");
  attempt();
}

/** @param {Uint8Array} bytes */
export function base64url(bytes) {
  return btoa(String.fromCharCode(...bytes))
    .replaceAll("+", "-")
    .replaceAll("/", "_")
    .replaceAll("=", "");
}

function randomText() {
  return base64url(crypto.getRandomValues(new Uint8Array(32)));
}
