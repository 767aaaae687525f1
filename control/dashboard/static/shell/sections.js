// The sections of the dashboard that the user may open, for the sidebar and the command palette.
import {
  BACKUPS,
  BINDINGS,
  INGRESSES,
  MACHINES,
  MEMBERS,
  PLACEMENTS,
  SCHEDULES,
  SERVICE_IMPORTS,
  STORAGE_POOLS,
  UPGRADES,
  WINDOWS,
  WORKLOADS,
  alertResources,
  kindOf,
} from "../client/discovery.js";
import { may } from "../client/rights.js";
import { hello } from "../client/socket.js";
import { namespace } from "./router.js";

/** The kinds that the sidebar names. */
const COMMON_KINDS = [
  "pods",
  "services",
  INGRESSES,
  "configmaps",
  "secrets",
  "persistentvolumeclaims",
  "namespaces",
  "events",
];

/** @typedef {{title: string, icon: string, path: string[], key?: string}} Section */

/** @returns {Section[]} `key` opens a section when it is pressed after "g". */
export function mainSections() {
  const selected = namespace.value;
  const mayList = (/** @type {string} */ resource) => may("list", resource, selected);
  const mayReadLogs = may("get", "pods/log", selected) || (!selected && hello.value?.allNamespaces);
  return [
    { title: "Overview", icon: "overview", path: [], key: "o", shown: true },
    {
      title: "Alerts",
      icon: "alerts",
      path: ["alerts"],
      shown: [selected || "default", ""].some((audience) =>
        mayList(alertResources(audience).alerts),
      ),
    },
    {
      title: "Applications",
      icon: "applications",
      path: ["applications"],
      key: "a",
      shown: WORKLOADS.some(mayList),
    },
    { title: "Nodes", icon: "nodes", path: ["nodes"], key: "n", shown: may("list", "nodes") },
    { title: "Logs", icon: "logs", path: ["logs"], key: "l", shown: mayReadLogs },
    { title: "Changes", icon: "history", path: ["changes"], key: "c", shown: true },
    {
      title: "Storage",
      icon: "persistentvolumes",
      path: ["storage"],
      shown: may("list", STORAGE_POOLS),
    },
    {
      title: "Backups",
      icon: "backups",
      path: ["backups"],
      key: "b",
      // Whoever may list a namespace's claims sees that part of each backup.
      shown: [BACKUPS, SCHEDULES, "persistentvolumeclaims"].some(mayList),
    },
    {
      title: "Federation",
      icon: "federation",
      path: ["federation"],
      key: "f",
      shown: [MEMBERS, PLACEMENTS, SERVICE_IMPORTS].some(mayList),
    },
    {
      title: "Certificates",
      icon: "certificates",
      path: ["certificates"],
      shown: mayList(INGRESSES),
    },
    {
      title: "Upgrades",
      icon: "upgrades",
      path: ["upgrades"],
      shown: [UPGRADES, MACHINES, WINDOWS].some(mayList),
    },
    { title: "Users", icon: "user", path: ["users"], key: "u", shown: mayList(BINDINGS) },
  ].filter((section) => section.shown);
}

/** @returns {Section[]} */
export function resourceSections() {
  const common = COMMON_KINDS.filter((resource) => may("list", resource, namespace.value));
  return [
    ...common.map((resource) => ({
      title:
        resource === "persistentvolumeclaims"
          ? "Volume claims"
          : (kindOf(resource)?.title ?? resource),
      icon: resource,
      path: ["resources", resource],
      key: resource === "pods" ? "p" : undefined,
    })),
    { title: "All kinds", icon: "kinds", path: ["resources"], key: "r" },
  ];
}
