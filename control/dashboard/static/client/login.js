// The ways to obtain a token: a one-time code, a pasted token, and OIDC's authorization code flow
// with PKCE.
import { rest } from "./rest.js";
import { endSession } from "./session.js";

const OIDC_KEY = "holdfast.oidc";
const redirectUri = `${location.origin}/dashboard/`;

/**
 * Exchange the code of a login link for a token.
 * @param {string} code
 * @returns {Promise<string>}
 */
export async function redeemCode(code) {
  return (await rest("/dashboard/api/login", { body: { code }, bearer: "" })).token;
}

/**
 * Return a pasted token if the control node accepts it.
 * @param {string} bearer
 */
export async function verifyToken(bearer) {
  if (!/^[!-~]+$/.test(bearer)) throw new Error("A token has no spaces or special characters.");
  const body = { apiVersion: "authentication.k8s.io/v1", kind: "SelfSubjectReview" };
  await rest("/apis/authentication.k8s.io/v1/selfsubjectreviews", { body, bearer }).catch(
    (error) => {
      throw error.code === 401 ? new Error("This token is not valid, or has expired.") : error;
    },
  );
  return bearer;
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
  const { token } = await rest("/dashboard/api/oidc/finish", { body, bearer: "" });
  return { token, next };
}

export function signOut() {
  // The token is forgotten even if the control node cannot be reached.
  rest("/dashboard/api/logout", { method: "POST" }).catch(() => {});
  endSession("");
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
