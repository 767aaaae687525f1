// The merged logs of all pods of the selected namespace.
import { hello } from "../client/socket.js";
import { LogViewer } from "../panels/logs.js";
import { href, namespace } from "../shell/router.js";
import { Icon } from "../ui/icons.js";
import { Card, PageHeader } from "../ui/layout.js";
import { html } from "../vendor/core.js";

export function LogsPage() {
  if (namespace.value) {
    return html`
      <${PageHeader} title="Logs" subtitle="All pods of namespace ${namespace.value}, including deleted ones" />
      <${LogViewer} target=${{ namespace: namespace.value, resource: "", name: "" }} />
    `;
  }
  return html`
    <${PageHeader} title="Logs" subtitle="Logs are searched in one namespace at a time" />
    <${Card} title="Select a namespace" flush>
      <div class="kind-links">
        ${hello.value?.namespaces.map((ns) => html`<a key=${ns} data-item href=${href(["logs"], { ns })}><${Icon} name="namespaces" />${ns}</a>`)}
      </div>
    <//>
  `;
}
