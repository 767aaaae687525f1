// The essentials of an object: its metadata, containers, data and conditions.
import { kinds } from "../client/discovery.js";
import { may } from "../client/rights.js";
import { objectHref } from "../shell/router.js";
import { bytes, dateAndTime, unixTime } from "../ui/format.js";
import { Card, Facts } from "../ui/layout.js";
import { PlainTable } from "../ui/table.js";
import { Age, Linked, Status } from "../ui/text.js";
import { html } from "../vendor/core.js";

/** This annotation repeats the whole object, including a Secret's values. */
const LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration";
const VALUE_CHARACTERS_MAX = 2_000;

/** @param {{kind: import("../client/discovery.js").Kind, object: any}} props */
export function ObjectSummary({ kind, object }) {
  const { metadata, status } = object;
  const created = unixTime(metadata.creationTimestamp);
  const annotations = Object.entries(metadata.annotations ?? {}).filter(
    ([key]) => key !== LAST_APPLIED,
  );
  /** @type {[string, Markup][]} */
  const facts = [
    [
      "Created",
      html`${dateAndTime(created)} <span class="muted">(<${Age} time=${created} suffix=" ago" />)</span>`,
    ],
    [
      "Owner",
      metadata.ownerReferences?.map(
        (/** @type {any} */ owner) =>
          html`<div><${Reference} ...${owner} namespace=${metadata.namespace} /></div>`,
      ),
    ],
    ...factsOf(kind.resource, object),
    ["Labels", chips(metadata.labels)],
    [
      "Annotations",
      annotations.length > 0 &&
        annotations.map(
          ([key, value]) =>
            html`<div class="mono"><span class="muted">${key}:</span> <${Linked} text=${shortened(value)} /></div>`,
        ),
    ],
  ];
  return html`
    <${Card} title="Details"><${Facts} facts=${facts} /><//>
    ${kind.resource === "pods" && html`<${Containers} pod=${object} />`}
    ${
      kind.resource === "configmaps" &&
      object.data &&
      html`
      <${Card} title="Data">
        <${Facts} facts=${Object.entries(object.data).map(([key, value]) => [key, html`<pre class="wrapped">${shortened(value)}</pre>`])} />
      <//>
    `
    }
    ${Array.isArray(status?.conditions) && status.conditions.length > 0 && html`<${Conditions} conditions=${status.conditions} />`}
  `;
}

/**
 * @param {string} resource
 * @param {any} object
 * @returns {[string, Markup][]}
 */
function factsOf(resource, { spec = {}, status = {}, ...object }) {
  /** @param {any[] | undefined} items @param {(item: any) => string} text */
  const list = (items, text) => items?.map(text).join(", ");
  switch (resource) {
    case "pods":
      return [
        [
          "Node",
          spec.nodeName &&
            html`<${Reference} apiVersion="v1" kind="Node" name=${spec.nodeName} bare />`,
        ],
        ["Addresses", list(status.podIPs, ({ ip }) => ip)],
        ["Service account", spec.serviceAccountName],
        ["QoS class", status.qosClass],
      ];
    case "nodes":
      return [
        ["Addresses", list(status.addresses, ({ address }) => address)],
        [
          "System",
          [status.nodeInfo?.osImage, status.nodeInfo?.kernelVersion, status.nodeInfo?.architecture]
            .filter(Boolean)
            .join(" · "),
        ],
        ["Runtime", status.nodeInfo?.containerRuntimeVersion],
        [
          "Taints",
          list(
            spec.taints,
            ({ key, value, effect }) => `${key}${value ? `=${value}` : ""}:${effect}`,
          ),
        ],
      ];
    case "services":
      return [
        ["Type", spec.type],
        ["Cluster addresses", list(spec.clusterIPs, String)],
        [
          "Ports",
          list(
            spec.ports,
            ({ port, targetPort, protocol }) => `${port}/${protocol} → ${targetPort}`,
          ),
        ],
        ["Selector", chips(spec.selector)],
      ];
    case "persistentvolumeclaims":
      return [
        ["Status", status.phase && html`<${Status} status=${status.phase} />`],
        ["Capacity", status.capacity?.storage],
        ["Storage class", spec.storageClassName],
        [
          "Volume",
          spec.volumeName &&
            html`<${Reference} apiVersion="v1" kind="PersistentVolume" name=${spec.volumeName} bare />`,
        ],
      ];
    case "ingresses.networking.k8s.io":
      return [["Hosts", list(spec.rules, ({ host }) => host ?? "*")]];
    case "secrets":
      return [
        ["Type", object.type],
        ["Keys", Object.keys(object.data ?? {}).join(", ")],
      ];
    case "events":
      return [
        ["Object", html`<${Reference} ...${object.involvedObject} />`],
        ["Reason", object.reason],
        ["Message", object.message],
      ];
    default:
      return [];
  }
}

/** @param {Record<string, string> | undefined} labels */
function chips(labels) {
  return (
    labels &&
    html`<div class="chips">${Object.entries(labels).map(([key, value]) => html`<span class="chip">${key}=${value}</span>`)}</div>`
  );
}

/** @param {string} value */
function shortened(value) {
  return value.length > VALUE_CHARACTERS_MAX ? `${value.slice(0, VALUE_CHARACTERS_MAX)}…` : value;
}

/**
 * Another object's name, which is a link if the user may read that object.
 * @param {{apiVersion?: string, kind: string, namespace?: string, name: string, bare?: boolean}} props
 */
function Reference({ apiVersion = "v1", kind, namespace = "", name, bare }) {
  const group = apiVersion.includes("/") ? apiVersion.split("/")[0] : "";
  const served = kinds.value.find(
    (candidate) => candidate.kind === kind && candidate.group === group,
  );
  const text = bare ? name : `${kind} ${name}`;
  if (!served || !may("get", served.resource, namespace, name)) return text;
  return html`<a href=${objectHref({ resource: served.resource, namespace: served.namespaced ? namespace : "", name })}>${text}</a>`;
}

/** @param {{pod: any}} props */
function Containers({ pod: { spec, status = {} } }) {
  const statuses = [...(status.initContainerStatuses ?? []), ...(status.containerStatuses ?? [])];
  /** @param {Record<string, string>} [amounts] */
  const amountsText = (amounts = {}) =>
    Object.entries(amounts)
      .map(([name, amount]) => {
        const isInBytes = /memory|storage/.test(name) && /^\d+$/.test(amount);
        return `${name} ${isInBytes ? bytes(Number(amount)) : amount}`;
      })
      .join(", ") || "–";
  const rows = [...(spec.initContainers ?? []), ...spec.containers].map(
    ({ name, image, resources }) => {
      const { state = {}, restartCount = 0 } =
        statuses.find((candidate) => candidate.name === name) ?? {};
      const reason = state.running
        ? "Running"
        : ((state.waiting ?? state.terminated)?.reason ?? "Pending");
      return [
        html`<strong>${name}</strong>`,
        html`<${Status} status=${reason} />`,
        restartCount,
        html`<code>${image}</code>`,
        amountsText(resources?.requests),
        amountsText(resources?.limits),
      ];
    },
  );
  return html`<${Card} title="Containers" flush><${PlainTable} label="Containers" titles=${["Name", "State", "Restarts", "Image", "Requests", "Limits"]} rows=${rows} /><//>`;
}

/** @param {{conditions: any[]}} props */
function Conditions({ conditions }) {
  // A custom resource's conditions can hold any JSON, so each value is turned into text.
  const rows = conditions.map((condition) => [
    ...["type", "status", "reason", "message"].map((field) => String(condition?.[field] ?? "")),
    condition?.lastTransitionTime &&
      html`<${Age} time=${unixTime(condition.lastTransitionTime)} />`,
  ]);
  return html`<${Card} title="Conditions" flush><${PlainTable} label="Conditions" titles=${["Type", "Status", "Reason", "Message", "Since"]} rows=${rows} /><//>`;
}
