// Chooses the page for the address. The first page's modules load first, and the others soon after.
import { APPLICATION_KINDS } from "../client/applications.js";
import { WORKLOADS, kindOf } from "../client/discovery.js";
import { href, route, routeTarget } from "../shell/router.js";
import { Card, PageHeader } from "../ui/layout.js";
import { EmptyState, ErrorState, Loading } from "../ui/states.js";
import { html, signal } from "../vendor/core.js";

const OTHERS_AFTER_MS = 1_500;

/** @type {Record<string, () => Promise<unknown>>} */
const PAGES = {
  alerts: async () => (await import("./alerts.js")).AlertsPage,
  application: async () => (await import("./application.js")).ApplicationPage,
  applications: async () => (await import("./applications.js")).ApplicationsPage,
  backups: async () => (await import("./backups.js")).BackupsPage,
  certificates: async () => (await import("./certificates.js")).CertificatesPage,
  changes: async () => (await import("./changes.js")).ChangesPage,
  create: async () => (await import("./create.js")).CreatePage,
  deploy: async () => (await import("./deploy.js")).DeployPage,
  federation: async () => (await import("./federation.js")).FederationPage,
  list: async () => (await import("./list.js")).ListPage,
  logs: async () => (await import("./logs.js")).LogsPage,
  nodes: async () => (await import("./nodes.js")).NodesPage,
  object: async () => (await import("./object.js")).ObjectPage,
  overview: async () => (await import("./overview.js")).OverviewPage,
  project: async () => (await import("./project.js")).ProjectPage,
  resources: async () => (await import("./kinds.js")).KindsPage,
  storage: async () => (await import("./storage.js")).StoragePage,
  upgrades: async () => (await import("./upgrades.js")).UpgradesPage,
  users: async () => (await import("./users.js")).UsersPage,
};
/** The pages whose path is their name. */
const SECTIONS = Object.keys(PAGES).filter(
  (name) => !["application", "list", "object", "overview", "project"].includes(name),
);

/** @type {Map<string, {value: unknown}>} Each page's component, as a signal. */
const components = new Map();

/** @param {string} name */
function component(name) {
  const known = components.get(name);
  if (known) return known;
  const loaded = signal(/** @type {unknown} */ (Loading));
  components.set(name, loaded);
  PAGES[name]().then(
    (page) => (loaded.value = page),
    () => (loaded.value = NotLoaded),
  );
  return loaded;
}

/** Return whether the address is that of a site or a Compose project. */
function isProject() {
  const [section, resource] = route.value.path;
  return section === "applications" && APPLICATION_KINDS.has(resource) && routeTarget.value;
}

/** Return the name of the page for the address, or "". @param {string} [resource] */
function pageName(resource) {
  const [section] = route.value.path;
  if (!section) return "overview";
  if (isProject()) return "project";
  if (!resource) return SECTIONS.includes(section) ? section : "";
  if (!["applications", "resources"].includes(section)) return "";
  if (!routeTarget.value) return "list";
  return WORKLOADS.includes(resource) ? "application" : "object";
}

/** Start to load the pages, so that they work later even while the connection is lost. */
export function loadPages() {
  component(pageName(route.value.path[1]) || "overview");
  setTimeout(() => Object.keys(PAGES).forEach(component), OTHERS_AFTER_MS);
}

export function CurrentPage() {
  const [, resource] = route.value.path;
  if (isProject())
    return html`<${component("project").value} key=${route.value.path.join("/")} target=${routeTarget.value} />`;
  const kind = resource ? kindOf(resource) : undefined;
  const name = resource && !kind ? "" : pageName(kind?.resource);
  if (!name) return html`<${UnknownPage} />`;
  const target = kind && routeTarget.value && { ...routeTarget.value, resource: kind.resource };
  return html`<${component(name).value} kind=${kind} target=${target} />`;
}

function NotLoaded() {
  return html`<${ErrorState} error=${new Error("This page could not be loaded. Reload the dashboard.")} />`;
}

function UnknownPage() {
  return html`
    <${PageHeader} title="Page not found" />
    <${Card}>
      <${EmptyState} icon="search" title="There is no such page or kind">
        Check the address, or go to the <a href=${href([])}>overview</a>.
      <//>
    <//>
  `;
}
