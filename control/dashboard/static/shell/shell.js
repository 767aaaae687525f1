// The frame around every page: the sidebar, the top bar and the state of the connection.
import { kinds, loadKinds } from "../client/discovery.js";
import { useAsync } from "../client/hooks.js";
import { signOut } from "../client/login.js";
import { hello, reconnecting, waiting } from "../client/socket.js";
import { CurrentPage } from "../pages/routes.js";
import { Button } from "../ui/controls.js";
import { Icon } from "../ui/icons.js";
import { ErrorState, Loading } from "../ui/states.js";
import { Toasts } from "../ui/toasts.js";
import { html, useEffect, useErrorBoundary, useLayoutEffect } from "../vendor/core.js";
import { HelpDialog, handleShortcut, overlay } from "./keyboard.js";
import { NamespaceSelect } from "./namespaces.js";
import { Palette } from "./palette.js";
import { href, route } from "./router.js";
import { mainSections, resourceSections } from "./sections.js";
import { theme, toggleTheme } from "./theme.js";

const DISCOVERY_REFRESH_MS = 60_000;

const focusMain = () => document.querySelector("main")?.focus();

export function Shell() {
  const isConnected = !reconnecting.value;
  const discovery = useAsync(
    String(isConnected),
    async () => isConnected && loadKinds(),
    DISCOVERY_REFRESH_MS,
  );
  const page = route.value.path.join("/");
  useLayoutEffect(() => {
    addEventListener("keydown", handleShortcut);
    return () => removeEventListener("keydown", handleShortcut);
  }, []);
  // The link that led to another page is often gone, and the focus with it.
  useEffect(() => {
    if (document.activeElement === document.body && history.length > 1) focusMain();
  }, [page]);

  let content = html`<${Loading} />`;
  if (hello.value && kinds.value.length) content = html`<${Guarded} key=${page} />`;
  else if (discovery.error) content = html`<${ErrorState} error=${discovery.error} />`;
  return html`
    <div class="shell">
      <button class="skip-link" onClick=${focusMain}>Skip to the content</button>
      <${Sidebar} />
      <${TopBar} />
      <main key=${page} tabindex="-1" class=${reconnecting.value || waiting.value ? "stale" : ""}>${content}</main>
      ${overlay.value === "palette" && html`<${Palette} />`}
      ${overlay.value === "help" && html`<${HelpDialog} />`}
      <${Toasts} />
    </div>
  `;
}

/** Keeps the shell usable if a page fails to render. */
function Guarded() {
  const [error] = useErrorBoundary((thrown) => console.error(thrown));
  return error ? html`<${ErrorState} error=${error} />` : html`<${CurrentPage} />`;
}

function Sidebar() {
  const [main, resources] = [mainSections(), resourceSections()];
  const { path } = route.value;
  const inSection = path[0] === "resources" && path[1] === "nodes" ? ["nodes"] : path;
  const current = [...main, ...resources].find((section) =>
    section.path.length
      ? section.path.every((part, index) => part === inSection[index])
      : !path.length,
  );
  /** @param {import("./sections.js").Section} section */
  const link = (section) => html`
    <a key=${section.title} href=${href(section.path)} title=${section.title} aria-current=${section === current ? "page" : undefined}>
      <${Icon} name=${section.icon} /><span class="nav-label">${section.title}</span>
    </a>
  `;
  return html`
    <nav class="sidebar" aria-label="Sections">
      <div class="brand"><img src="icon.svg" alt="" /><span class="nav-label">Holdfast</span></div>
      ${main.map(link)}
      <div class="nav-heading"><span class="nav-label">Resources</span></div>
      ${resources.map(link)}
    </nav>
  `;
}

function TopBar() {
  const user = hello.value?.user ?? "";
  const isDark = theme.value === "dark";
  return html`
    <header class="topbar">
      <${NamespaceSelect} />
      <button class="palette-button" onClick=${() => (overlay.value = "palette")}>
        <${Icon} name="search" /><span class="truncate">Go to…</span><kbd>Ctrl K</kbd>
      </button>
      <span class="spacer" />
      <span class="connection" role="status">
        ${
          reconnecting.value || waiting.value
            ? html`<span class="badge warning"><span class="spinner" />${reconnecting.value ? "Reconnecting…" : "Waiting for the cluster…"}</span>`
            : hello.value && html`<span class="dot good" />Live`
        }
      </span>
      <${Button} variant="quiet" icon="keyboard" label="Keyboard shortcuts" onClick=${() => (overlay.value = "help")} />
      <${Button} variant="quiet" icon=${isDark ? "sun" : "moon"} label=${isDark ? "Use the light theme" : "Use the dark theme"} onClick=${toggleTheme} />
      <span class="user" title=${[user, ...(hello.value?.groups ?? [])].join("\n")}>
        <${Icon} name="user" /><span class="truncate">${user.replace(/^system:serviceaccount:/, "")}</span>
      </span>
      <${Button} variant="quiet" icon="signOut" label="Sign out" onClick=${signOut} />
    </header>
  `;
}
