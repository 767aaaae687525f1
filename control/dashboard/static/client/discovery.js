// The kinds that the cluster serves, from aggregated discovery.
import { signal } from "../vendor/core.js";
import { rest } from "./rest.js";

const ACCEPT = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
const BUILT_IN_GROUP =
  /^([a-z]*|holdfast\.dev|((admissionregistration|apiextensions|apiregistration|certificates|coordination|discovery|flowcontrol\.apiserver|networking|node|rbac\.authorization|resource|scheduling|storage)\.k8s\.io))$/;
/** These groups serve other views of objects that are already listed, or cannot be watched. */
const HIDDEN_GROUPS = ["events.k8s.io", "metrics.k8s.io"];

export const WORKLOADS = [
  "deployments.apps",
  "statefulsets.apps",
  "daemonsets.apps",
  "cronjobs.batch",
  "jobs.batch",
  "replicasets.apps",
];

export const BINDINGS = "rolebindings.rbac.authorization.k8s.io";
export const CLUSTER_BINDINGS = "clusterrolebindings.rbac.authorization.k8s.io";
export const INGRESSES = "ingresses.networking.k8s.io";
export const BACKUPS = "backups.holdfast.dev";
export const SCHEDULES = "backupschedules.holdfast.dev";
export const REPOSITORIES = "backuprepositories.holdfast.dev";
export const STANDBYS = "standbys.holdfast.dev";
export const MEMBERS = "federationmembers.holdfast.dev";
export const PLACEMENTS = "placements.holdfast.dev";
export const SERVICE_IMPORTS = "serviceimports.multicluster.x-k8s.io";
export const MACHINES = "machines.holdfast.dev";
export const STORAGE_POOLS = "storagepools.holdfast.dev";
export const UPGRADES = "clusterupgrades.holdfast.dev";
export const WINDOWS = "maintenancewindows.holdfast.dev";

/** @param {string} audience A team's namespace, or "" for the administrators. */
export function alertResources(audience) {
  const scope = audience ? "" : "cluster";
  return {
    alerts: `${scope || "namespace"}alerts.holdfast.dev`,
    receivers: `${scope}alertreceivers.holdfast.dev`,
    silences: `${scope}alertsilences.holdfast.dev`,
  };
}

/**
 * @typedef {object} Kind
 * @property {string} resource Such as "pods" or "deployments.apps".
 * @property {string} plural
 * @property {string} group
 * @property {string} version The preferred version.
 * @property {string} kind Such as "NetworkPolicy".
 * @property {string} title Such as "NetworkPolicies".
 * @property {boolean} namespaced
 * @property {boolean} custom
 * @property {string[]} shortNames
 * @property {string[]} subresources
 */

/** The kinds that can be listed and watched. Empty until `loadKinds` has returned. */
export const kinds = signal(/** @type {Kind[]} */ ([]));

export async function loadKinds() {
  const lists = await Promise.all(["/api", "/apis"].map((path) => rest(path, { accept: ACCEPT })));
  const groups = lists.flatMap((list) => list.items);
  const loaded = groups.flatMap(kindsOfGroup).sort((a, b) => a.title.localeCompare(b.title));
  if (JSON.stringify(loaded) !== JSON.stringify(kinds.peek())) kinds.value = loaded;
}

/**
 * @param {any} discovery
 * @returns {Kind[]}
 */
function kindsOfGroup(discovery) {
  const group = discovery.metadata?.name ?? "";
  if (HIDDEN_GROUPS.includes(group)) return [];
  const custom = !BUILT_IN_GROUP.test(group);
  const byPlural = new Map();
  for (const { version, resources = [] } of discovery.versions ?? []) {
    for (const { resource: plural, responseKind, scope, verbs, ...more } of resources) {
      if (byPlural.has(plural) || !verbs?.includes("watch")) continue;
      byPlural.set(plural, {
        resource: group ? `${plural}.${group}` : plural,
        plural,
        group,
        version,
        kind: responseKind.kind,
        title: [...plural]
          .map((letter, index) => inCaseOf(responseKind.kind[index], letter))
          .join(""),
        namespaced: scope === "Namespaced",
        custom,
        shortNames: more.shortNames ?? [],
        subresources: (more.subresources ?? []).map((/** @type {any} */ item) => item.subresource),
      });
    }
  }
  return [...byPlural.values()];
}

/** @param {string | undefined} model @param {string} letter */
function inCaseOf(model, letter) {
  return model?.toLowerCase() === letter ? model : letter;
}

/** @param {string} resource The group of a built-in kind may be left out. */
export function kindOf(resource) {
  return kinds.value.find(
    (kind) => kind.resource === resource || (!kind.custom && kind.plural === resource),
  );
}

/**
 * Return the REST path of a served kind's objects in one namespace, or in all.
 * @param {string} resource
 */
export function collectionPath(resource, namespace = "") {
  const { group, version, plural, namespaced } = /** @type {Kind} */ (kindOf(resource));
  const prefix = group ? `/apis/${group}/${version}` : `/api/${version}`;
  const scope = namespaced && namespace ? `/namespaces/${encodeURIComponent(namespace)}` : "";
  return `${prefix}${scope}/${plural}`;
}

/**
 * Return the REST path of an object. Its kind must be served.
 * @param {Target} target
 */
export function restPath({ resource, namespace, name }) {
  return `${collectionPath(resource, namespace)}/${encodeURIComponent(name)}`;
}
