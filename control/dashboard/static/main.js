// The dashboard's entry point. It shows the login page until there is a token, and then the shell.
import { token } from "./client/session.js";
import { LoginPage } from "./pages/login.js";
import { loadPages } from "./pages/routes.js";
import { route } from "./shell/router.js";
import { Shell } from "./shell/shell.js";
import { html, render } from "./vendor/core.js";

function Dashboard() {
  const isLoggingIn = route.value.path[0] === "login" || location.search.includes("state=");
  if (!token.value || isLoggingIn) return html`<${LoginPage} />`;
  return html`<${Shell} key=${token.value} />`;
}

loadPages();
render(html`<${Dashboard} />`, /** @type {HTMLElement} */ (document.getElementById("root")));
