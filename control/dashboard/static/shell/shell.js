// The frame around every page: the sidebar, the top bar and the state of the connection.
import { kinds, loadKinds } from "../client/discovery.js";
import { useAsync } from "../client/hooks.js";
import { signOut } from "../client/login.js";
import { hello, reconnecting, waiting } from "../client/socket.js";
import { CurrentPage } from "../pages/routes.js";
import { Button } from "../ui/controls.js";
import { useModal } from "../ui/dialog.js";
import { Icon } from "../ui/icons.js";
import { ErrorState, Loading } from "../ui/states.js";
import { Toasts } from "../ui/toasts.js";
import { isPhone } from "../ui/viewport.js";
import { html, useEffect, useErrorBoundary, useLayoutEffect } from "../vendor/core.js";
import { HelpDialog, handleShortcut, overlay } from "./keyboard.js";
import { NamespaceSelect } from "./namespaces.js";
import { Palette } from "./palette.js";
import { PhoneLoginDialog } from "./phone-login.js";
import { href, route } from "./router.js";
import { mainSections, resourceSections } from "./sections.js";
import { theme, toggleTheme } from "./theme.js";

const DISCOVERY_REFRESH_MS = 60_000;

const focusMain = () => document.querySelector("main")?.focus();
const closeOverlay = () => (overlay.value = "");

export function Shell() {
  const isConnected = !reconnecting.value;
  const discovery = useAsync(
    `${isConnected} ${hello.value?.kinds}`,
    async () => isConnected && loadKinds(),
    DISCOVERY_REFRESH_MS,
  );
  const page = route.value.path.join("/");
  useLayoutEffect(() => {
    addEventListener("keydown", handleShortcut);
    return () => {
      removeEventListener("keydown", handleShortcut);
      closeOverlay();
    };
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
      ${!isPhone.value && html`<${Sidebar} />`}
      <${TopBar} />
      <main key=${page} tabindex="-1" class=${reconnecting.value || waiting.value ? "stale" : ""}>${content}</main>
      ${overlay.value === "palette" && html`<${Palette} />`}
      ${overlay.value === "help" && html`<${HelpDialog} />`}
      ${overlay.value === "drawer" && isPhone.value && html`<${Drawer} />`}
      ${overlay.value === "phone" && html`<${PhoneLoginDialog} onClose=${closeOverlay} />`}
      <${Toasts} />
    </div>
  `;
}

/** Keeps the shell usable if a page fails to render. */
function Guarded() {
  const [error] = useErrorBoundary((thrown) => console.error(thrown));
  return error ? html`<${ErrorState} error=${error} />` : html`<${CurrentPage} />`;
}

/** On a phone, it holds the sidebar and what does not fit into the top bar. */
function Drawer() {
  return html`
    <dialog class="drawer" aria-label="Menu" ...${useModal(closeOverlay)}>
      <${Sidebar}><${Button} variant="quiet" icon="close" label="Close" onClick=${closeOverlay} /><//>
      <div class="row"><${Account} /></div>
    </dialog>
  `;
}

/** @param {{children?: Markup}} props The children are shown beside the brand. */
function Sidebar({ children }) {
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
    <a key=${section.title} href=${href(section.path)} title=${section.title} onClick=${closeOverlay} aria-current=${section === current ? "page" : undefined}>
      <${Icon} name=${section.icon} /><span class="nav-label">${section.title}</span>
    </a>
  `;
  return html`
    <nav class="sidebar" aria-label="Sections">
      <div class="brand"><img src="icon.svg" alt="" /><span class="nav-label">Holdfast</span>${children}</div>
      ${main.map(link)}
      <div class="nav-heading"><span class="nav-label">Resources</span></div>
      ${resources.map(link)}
    </nav>
  `;
}

function TopBar() {
  const openPalette = () => (overlay.value = "palette");
  const connection = html`
    <span key="connection" class="connection" role="status">
      ${
        reconnecting.value || waiting.value
          ? html`<span class="badge warning"><span class="spinner" />${reconnecting.value ? "Reconnecting…" : "Waiting for the cluster…"}</span>`
          : hello.value && html`<span class="dot good" />Live`
      }
    </span>
  `;
  if (isPhone.value)
    return html`
    <header class="topbar">
      <${Button} variant="quiet" icon="menu" label="Menu" aria-haspopup="dialog" onClick=${() => (overlay.value = "drawer")} />
      <${NamespaceSelect} />
      ${connection}
      <${Button} variant="quiet" icon="search" label="Go to…" onClick=${openPalette} />
    </header>
  `;
  return html`
    <header class="topbar">
      <${NamespaceSelect} />
      <button class="palette-button" onClick=${openPalette}>
        <${Icon} name="search" /><span class="truncate">Go to…</span><kbd>Ctrl K</kbd>
      </button>
      <span class="spacer" />
      ${connection}
      <${Button} variant="quiet" icon="keyboard" label="Keyboard shortcuts" onClick=${() => (overlay.value = "help")} />
      <${Button} variant="quiet" icon="phone" label="Sign in on a phone" onClick=${() => (overlay.value = "phone")} />
      <${Account} />
    </header>
  `;
}

function Account() {
  const user = hello.value?.user ?? "";
  const isDark = theme.value === "dark";
  return html`
    <${Button} variant="quiet" icon=${isDark ? "sun" : "moon"} label=${isDark ? "Use the light theme" : "Use the dark theme"} onClick=${toggleTheme} />
    <span class="user" title=${[user, ...(hello.value?.groups ?? [])].join("\n")}>
      <${Icon} name="user" /><span class="truncate">${user.replace(/^system:serviceaccount:/, "")}</span>
    </span>
    <${Button} variant="quiet" icon="signOut" label="Sign out" onClick=${signOut} />
  `;
}
