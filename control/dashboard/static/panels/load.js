// The load of nodes: what their pods request beside what they use, as parts of what is allocatable.
import { useCall } from "../client/hooks.js";
import { href } from "../shell/router.js";
import { bytes, cores, count, rounded } from "../ui/format.js";
import { Bar, Card } from "../ui/layout.js";
import { whenLoaded } from "../ui/states.js";
import { html } from "../vendor/core.js";

/**
 * @typedef {object} LoadResource
 * @property {"cpuCores" | "memoryBytes" | "pods"} field
 * @property {string} title
 * @property {(value: number) => string} format
 * @property {(value: number) => string} formatTotal
 */

/** @type {LoadResource[]} */
export const LOADS = [
  {
    field: "cpuCores",
    title: "CPU",
    format: cores,
    formatTotal: (value) => `${rounded(value)} ${value === 1 ? "core" : "cores"}`,
  },
  { field: "memoryBytes", title: "Memory", format: bytes, formatTotal: bytes },
  { field: "pods", title: "Pods", format: count, formatTotal: count },
];
const NEARLY_FULL = 0.9;

/** @param {{resource: LoadResource, load?: ResourceLoad, compact?: boolean}} props */
export function LoadBars({ resource, load, compact }) {
  if (!load) return null;
  const { allocatable, requested, used } = load;
  const bars =
    resource.field === "pods"
      ? [{ label: "Scheduled", value: requested ?? used, tone: "requested" }]
      : [
          { label: "Requested", value: requested, tone: "requested" },
          { label: "Used", value: used, tone: "info" },
        ];
  return html`
    <div class="load-bars ${compact ? "compact" : ""}">
      ${bars.map(({ label, value, tone }) => {
        const share = allocatable ? (value ?? 0) / allocatable : 0;
        const text = value === undefined ? "unknown" : resource.format(value);
        return html`
          <span class="muted">${compact && resource.field === "pods" ? "" : label}</span>
          <${Bar} value=${value ?? 0} total=${allocatable} tone=${share >= NEARLY_FULL ? "warning" : tone} />
          <span title="${text} of ${resource.formatTotal(allocatable)}">${text}</span>
          ${!compact && html`<span class="muted">${value !== undefined && `${Math.round(100 * share)}%`}</span>`}
        `;
      })}
    </div>
  `;
}

/** @param {{resource: LoadResource, load?: ResourceLoad}} props */
export function LoadFigures({ resource, load }) {
  return html`
    <div class="load-title">
      <strong>${resource.title}</strong>
      <span class="muted">${resource.formatTotal(load?.allocatable ?? 0)} allocatable</span>
    </div>
    <${LoadBars} resource=${resource} load=${load} />
  `;
}

export function ClusterLoad() {
  /** @type {import("../client/hooks.js").Loaded<NodeSummariesReply>} */
  const loaded = useCall("Overview/Nodes", { limit: 1 });
  return html`
    <${Card} title="Cluster load" aside=${html`<a href=${href(["nodes"])}>All nodes</a>`}>
      ${whenLoaded(
        loaded,
        ({ sum }) => html`
        <div class="stack">
          ${LOADS.slice(0, 2).map((resource) => html`<div><${LoadFigures} resource=${resource} load=${sum?.[resource.field]} /></div>`)}
        </div>
      `,
      )}
    <//>
  `;
}

/** @param {{name: string}} props */
export function NodeLoad({ name }) {
  /** @type {import("../client/hooks.js").Loaded<NodeSummariesReply>} */
  const { data } = useCall("Overview/Nodes", { search: name, limit: 200 });
  const node = data?.nodes.find(({ object }) => object.name === name);
  return (
    node &&
    html`<div class="loads">${LOADS.map((resource) => html`<${Card}><${LoadFigures} resource=${resource} load=${node[resource.field]} /><//>`)}</div>`
  );
}
