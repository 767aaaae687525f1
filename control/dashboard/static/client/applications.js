// Sites and Compose projects. The objects of such an application have its name as a label.
import { may } from "./rights.js";

/** The kind of each resource that stands for applications in addresses and in replies. */
export const APPLICATION_KINDS = new Map([
  ["sites", "Site"],
  ["projects", "Compose project"],
]);

/**
 * Return the application that an object belongs to, or null.
 * @param {any} object
 * @returns {Target | null}
 */
export function applicationOf(object) {
  const { namespace, labels = {}, ownerReferences } = object?.metadata ?? {};
  const project = labels["compose.holdfast.dev/project"];
  const site = labels["app.kubernetes.io/managed-by"] === "holdfast-deploy" && labels.app;
  if (ownerReferences?.length || !(project || site)) return null;
  return { resource: project ? "projects" : "sites", namespace, name: project || site };
}

const RELEASES = "applicationreleases.holdfast.dev";

/** @param {string} namespace */
export const mayReadReleases = (namespace) => may("list", RELEASES, namespace);

/** Variables are Secrets. @param {string} namespace */
export const mayReadVariables = (namespace) => may("list", "secrets", namespace);

/** @param {string} namespace */
export const mayRelease = (namespace) =>
  mayReadVariables(namespace) &&
  may("create", RELEASES, namespace) &&
  may("create", "secrets", namespace) &&
  may("create", "deployments.apps", namespace);

/** @param {string} namespace */
export const mayRemoveApplications = (namespace) =>
  mayRelease(namespace) && may("deletecollection", RELEASES, namespace);
