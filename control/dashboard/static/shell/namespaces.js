// The selection of a namespace, which applies to every list.
import { hello } from "../client/socket.js";
import { Select } from "../ui/controls.js";
import { html } from "../vendor/core.js";
import { href, namespace, navigate, route, routeTarget } from "./router.js";

/**
 * Select a namespace. An object's page gives way to the list that it belongs to.
 * @param {string} name
 */
export function selectNamespace(name) {
  const { path, query } = route.value;
  if (routeTarget.value)
    navigate(href(path.slice(0, path[0] === "resources" ? 2 : 1), { ns: name }));
  else navigate(href(path, { ...query, page: "", before: "", ns: name }));
}

export function NamespaceSelect() {
  const names = new Set([
    ...(hello.value?.allNamespaces ? [""] : []),
    ...(hello.value?.namespaces ?? []),
    namespace.value,
  ]);
  const options = [...names].map((name) => [name, name || "All namespaces"]);
  return html`<${Select} label="Namespace" icon="namespaces" options=${options} value=${namespace.value} onChange=${selectNamespace} />`;
}
