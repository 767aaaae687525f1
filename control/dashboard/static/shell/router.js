// The address's fragment, which holds all the state of a page, so that every view can be shared.
import { APPLICATION_KINDS } from "../client/applications.js";
import { WORKLOADS } from "../client/discovery.js";
import { hello } from "../client/socket.js";
import { computed, signal } from "../vendor/core.js";

/** Stands for the namespace of a cluster-scoped object in a path. */
const NO_NAMESPACE = "-";

function parse(fragment = location.hash) {
  const [, path, query] = fragment.match(/^#?([^?]*)\??(.*)$/s) ?? [];
  return {
    path: path.split("/").filter(Boolean).map(decode),
    /** @type {Record<string, string | undefined>} */
    query: Object.fromEntries(new URLSearchParams(query)),
  };
}

/** @param {string} segment */
function decode(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

export const route = signal(parse());
addEventListener("hashchange", ({ oldURL }) => {
  if (isHeld(location.hash || "#/")) history.pushState(null, "", oldURL);
  else route.value = parse();
});

/** While this is set, it receives the fragment of another page or tab, which is not shown. */
export const leaveGuard = signal(/** @type {((fragment: string) => void) | null} */ (null));

/** @param {string} fragment */
function isHeld(fragment) {
  const [from, to] = [route.peek(), parse(fragment)].map(
    ({ path, query }) => `${path}?${query.tab}`,
  );
  const guard = from === to ? null : leaveGuard.peek();
  guard?.(fragment);
  return Boolean(guard);
}

/** The object that the path names, or null. */
export const routeTarget = computed(() => {
  const [, resource, namespace, name] = route.value.path;
  return name ? { resource, namespace: namespace === NO_NAMESPACE ? "" : namespace, name } : null;
});

/** The selected namespace, or "" for all. A user who may not see all starts in their first. */
export const namespace = computed(() => {
  const fallback = hello.value?.allNamespaces ? "" : (hello.value?.namespaces[0] ?? "");
  return route.value.query.ns ?? fallback;
});

/**
 * Return a fragment. It keeps the selected namespace, and leaves out empty parameters.
 * @param {string[]} path
 * @param {Record<string, string | undefined>} [query]
 */
export function href(path, query = {}) {
  const entries = Object.entries({ ns: route.value.query.ns, ...query }).filter(
    ([, value]) => value,
  );
  const search = new URLSearchParams(/** @type {string[][]} */ (entries)).toString();
  return `#/${path.map(encodeURIComponent).join("/")}${search && `?${search}`}`;
}

/**
 * Return the fragment of an object's page. That of a workload is its application's page.
 * @param {Target} target
 * @param {Record<string, string | undefined>} [query]
 */
export function objectHref({ resource, namespace, name }, query) {
  const isApplication = WORKLOADS.includes(resource) || APPLICATION_KINDS.has(resource);
  const section = isApplication ? "applications" : "resources";
  return href([section, resource, namespace || NO_NAMESPACE, name], query);
}

/**
 * Show another page.
 * @param {string} fragment
 * @param {{replace?: boolean}} [options] `replace` adds no entry to the browser's history.
 */
export function navigate(fragment, { replace = false } = {}) {
  if (isHeld(fragment)) return;
  history[replace ? "replaceState" : "pushState"](null, "", location.pathname + fragment);
  route.value = parse();
}

/**
 * Change parameters of the current page. An empty value removes one.
 * @param {Record<string, string | undefined>} changes
 */
export function setQuery(changes) {
  navigate(href(route.value.path, { ...route.value.query, ...changes }), { replace: true });
}
