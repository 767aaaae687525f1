// The login page. It also completes a login link, and the return from an identity provider.
import { useAsync } from "../client/hooks.js";
import {
  exchangeToken,
  finishOidc,
  redeemCode,
  startOidc,
  unfinishedSignOut,
} from "../client/login.js";
import { rest } from "../client/rest.js";
import { endReason, startSession } from "../client/session.js";
import { navigate, route } from "../shell/router.js";
import { Button, CopyButton } from "../ui/controls.js";
import { sentence } from "../ui/format.js";
import { Card } from "../ui/layout.js";
import { Notice } from "../ui/states.js";
import { isPhone } from "../ui/viewport.js";
import { batch, html, useLayoutEffect, useState } from "../vendor/core.js";

const REQUESTED_KEY = "holdfast.requested";
const REQUESTED_MS_MAX = 15 * 60_000;

/** Remember the page that waits for a login, because a scanned link opens in another tab. */
function rememberRequestedPage() {
  const [section] = route.peek().path;
  if (section && section !== "login")
    localStorage.setItem(REQUESTED_KEY, JSON.stringify([location.hash, Date.now()]));
}

/** @returns {string} */
function requestedPage() {
  const [fragment, timeMs] = JSON.parse(localStorage.getItem(REQUESTED_KEY) ?? "[]");
  return Date.now() - timeMs < REQUESTED_MS_MAX ? fragment : "";
}

/** Return the fragment to show after the login. */
function nextFragment() {
  const { path, query } = route.peek();
  return path[0] === "login"
    ? `#/${(query.next ?? (query.code ? requestedPage() : "")).replace(/^#?\/?/, "")}`
    : location.hash;
}

/** @param {{token: string, next: string}} login */
function enter({ token, next }) {
  localStorage.removeItem(REQUESTED_KEY);
  batch(() => {
    navigate(next, { replace: true });
    startSession(token);
  });
}

/** Remove a login's secrets from the address, and return the step that completes it, if any. */
function takePendingLogin() {
  const answer = new URLSearchParams(location.search);
  const { path, query } = route.peek();
  const [code, next] = [path[0] === "login" && query.code, nextFragment()];
  if (!code && !answer.has("state")) return null;
  navigate(`#/login?${new URLSearchParams({ next })}`, { replace: true });
  return async () =>
    enter(code ? { token: await redeemCode(code), next } : await finishOidc(answer));
}

function SignOutNotice() {
  if (!unfinishedSignOut.value) return null;
  const { error, retry } = unfinishedSignOut.value;
  if (!error) return html`<p class="row" role="status"><span class="spinner" />Signing out…</p>`;
  return html`
    <${Notice} tone="bad">
      Signing out has failed. ${sentence(error)} This browser has forgotten the session, but it is still valid, also on a phone that it has signed in.${" "}
      <button type="button" class="text-button" onClick=${retry}>Try again</button>
    <//>
  `;
}

export function LoginPage() {
  const config = useAsync("config", () => rest("/dashboard/api/config", { bearer: "" })).data;
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState("");

  /** @param {() => Promise<void>} step */
  function attempt(step) {
    setBusy(true);
    setError("");
    step()
      .catch((failure) => setError(sentence(failure.message)))
      .finally(() => setBusy(false));
  }

  useLayoutEffect(() => {
    document.title = "Sign in · Holdfast";
    const step = takePendingLogin();
    if (step) attempt(step);
    else rememberRequestedPage();
  }, [route.value]);

  /** @param {SubmitEvent & {currentTarget: HTMLFormElement}} event */
  function submitToken(event) {
    event.preventDefault();
    const pasted = String(new FormData(event.currentTarget).get("token")).trim();
    const code = new URLSearchParams(pasted.split("#/login?")[1]).get("code");
    attempt(async () =>
      enter({
        token: await (code ? redeemCode(code) : exchangeToken(pasted)),
        next: nextFragment(),
      }),
    );
  }

  const command = isPhone.value ? "holdfast dashboard --qr" : "holdfast dashboard";
  return html`
    <main class="login">
      <img src="icon.svg" alt="" />
      <h1>Sign in to Holdfast</h1>
      <${Card}>
        <div class="stack">
          <${SignOutNotice} />
          ${error ? html`<${Notice} tone="bad">${error}<//>` : endReason.value && html`<${Notice}>${endReason.value}<//>`}
          ${config?.oidc.map(
            (/** @type {{issuer: string}} */ { issuer }) => html`
            <${Button} variant="primary" disabled=${busy} onClick=${() => attempt(() => startOidc(issuer, nextFragment()))}>
              <span class="truncate">Sign in with ${new URL(issuer).host}</span>
            <//>
          `,
          )}
          <div class="login-option">
            <p>${isPhone.value ? "On a computer, choose “Sign in on a phone” in the dashboard or run this command. Then scan the code." : "For a one-time login link, run this command:"}</p>
            <div class="copyable">
              <pre class="code">${command}</pre>
              <${CopyButton} text=${command} label="Copy the command" />
            </div>
          </div>
          <div class="divider">or</div>
          <form class="login-option" onSubmit=${submitToken}>
            <label class="field">Bearer token or login link<input class="input" name="token" type="password" autocomplete="current-password" required /></label>
            <${Button} type="submit" variant=${config?.oidc.length ? undefined : "primary"} busy=${busy}>Sign in<//>
          </form>
        </div>
      <//>
      <p class="muted">Holdfast ${config?.version}</p>
    </main>
  `;
}
