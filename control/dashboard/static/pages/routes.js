// Chooses the page for the address.
import { WORKLOADS, kindOf } from "../client/discovery.js";
import { href, route, routeTarget } from "../shell/router.js";
import { Card, PageHeader } from "../ui/layout.js";
import { EmptyState } from "../ui/states.js";
import { html } from "../vendor/core.js";
import { ApplicationPage } from "./application.js";
import { ApplicationsPage } from "./applications.js";
import { ChangesPage } from "./changes.js";
import { CreatePage } from "./create.js";
import { KindsPage } from "./kinds.js";
import { ListPage } from "./list.js";
import { LogsPage } from "./logs.js";
import { NodesPage } from "./nodes.js";
import { ObjectPage } from "./object.js";
import { OverviewPage } from "./overview.js";

/** The pages whose path has at most one segment. */
const SECTIONS = new Map([
  ["", OverviewPage],
  ["applications", ApplicationsPage],
  ["nodes", NodesPage],
  ["logs", LogsPage],
  ["changes", ChangesPage],
  ["resources", KindsPage],
  ["create", CreatePage],
]);

export function CurrentPage() {
  const [section = "", resource] = route.value.path;
  if (!resource) return html`<${SECTIONS.get(section) ?? UnknownPage} />`;
  const kind = kindOf(resource);
  if (!kind || !["applications", "resources"].includes(section)) return html`<${UnknownPage} />`;
  if (!routeTarget.value) return html`<${ListPage} kind=${kind} />`;
  const target = { ...routeTarget.value, resource: kind.resource };
  return html`<${WORKLOADS.includes(kind.resource) ? ApplicationPage : ObjectPage} kind=${kind} target=${target} />`;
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
