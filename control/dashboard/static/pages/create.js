// The page that creates objects from YAML, and the button that leads to it.
import { kindOf } from "../client/discovery.js";
import { may } from "../client/rights.js";
import { Editor } from "../editor/panel.js";
import { href, leaveGuard, namespace, navigate, route } from "../shell/router.js";
import { Icon } from "../ui/icons.js";
import { PageHeader } from "../ui/layout.js";
import { html } from "../vendor/core.js";

const DEFAULT_RESOURCE = "deployments.apps";
const NEW_OBJECTS = { resource: "", namespace: "", name: "" };
const WORKLOAD = `spec:
  selector:
    matchLabels:
      app: example
  template:
    metadata:
      labels:
        app: example
    spec:
      containers:
        - name: example
          image: nginx
`;
/** What follows the metadata in the first text for a built-in kind. */
const EXAMPLES = new Map([
  ["Deployment", WORKLOAD],
  ["StatefulSet", WORKLOAD],
  ["DaemonSet", WORKLOAD],
  ["Pod", "spec:\n  containers:\n    - name: example\n      image: nginx\n"],
  ["Service", "spec:\n  selector:\n    app: example\n  ports:\n    - port: 80\n"],
  ["ConfigMap", "data:\n  key: value\n"],
  ["Secret", "stringData:\n  key: value\n"],
]);

/** @param {{resource?: string}} props */
export function CreateButton({ resource = DEFAULT_RESOURCE }) {
  return (
    may("create", resource, namespace.value) &&
    html`<a class="button" href=${href(["create"], { resource })}><${Icon} name="plus" />Create</a>`
  );
}

export function CreatePage() {
  const kind = kindOf(route.value.query.resource ?? DEFAULT_RESOURCE);
  const defaultNamespace = namespace.value || "default";
  const list = href(kind ? ["resources", kind.resource] : ["resources"]);
  function onApplied() {
    leaveGuard.value = null;
    navigate(list);
  }
  return html`
    <${PageHeader} title="Create objects" icon="plus" crumbs=${[{ text: kind?.title ?? "Resources", href: list }]}
      subtitle="Separate objects of any kind with ---. Those without a namespace go into ${defaultNamespace}." />
    <${Editor} target=${NEW_OBJECTS} text=${kind ? example(kind) : ""} namespace=${defaultNamespace} onApplied=${onApplied} />
  `;
}

/** @param {import("../client/discovery.js").Kind} kind */
function example({ group, version, kind, custom }) {
  const body = (!custom && EXAMPLES.get(kind)) || "";
  return `apiVersion: ${group && `${group}/`}${version}\nkind: ${kind}\nmetadata:\n  name: example\n${body}`;
}
