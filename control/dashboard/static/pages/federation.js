// The members of the federation, the Placements, and the Services that the members share.
import { MEMBERS, PLACEMENTS, SERVICE_IMPORTS } from "../client/discovery.js";
import { useLive } from "../client/hooks.js";
import { may } from "../client/rights.js";
import {
  HealthCell,
  KindCard,
  ObjectLink,
  conditionOf,
  useObjectList,
} from "../panels/kind-card.js";
import { namespace } from "../shell/router.js";
import { sentence, unixTime } from "../ui/format.js";
import { PageHeader } from "../ui/layout.js";
import { EmptyState, NoAccess } from "../ui/states.js";
import { Age } from "../ui/text.js";
import { html } from "../vendor/core.js";

const EXPORTED_SERVICES = "exportedservices.holdfast.dev";
/** For each status of the condition Reachable, a member's state and its tone. @type {Record<string, string[]>} */
const STATES = { True: ["Reachable", "good"], False: ["Silent", "bad"] };

export function FederationPage() {
  const selected = namespace.value;
  const shown = [
    may("list", MEMBERS),
    may("list", PLACEMENTS, selected),
    may("list", SERVICE_IMPORTS, selected),
  ];
  const [hasMembers, hasPlacements, hasImports] = shown;
  return html`
    <${PageHeader} title="Federation" subtitle=${selected && `Placements and Services of namespace ${selected}`} />
    ${hasMembers && html`<${Members} />`}
    ${hasPlacements && html`<${Placements} namespace=${selected} />`}
    ${hasImports && html`<${SharedServices} namespace=${selected} />`}
    ${shown.every((isShown) => isShown === false) && html`<${NoAccess}>You may not list members, Placements or ServiceImports here.<//>`}
  `;
}

function Members() {
  /** @param {any} member */
  function row(member) {
    const { metadata, spec, status = {} } = member;
    return [
      html`<${ObjectLink} resource=${MEMBERS} metadata=${metadata} detail=${spec.endpoints?.join(", ")} />`,
      status.coordinator
        ? html`<span class="badge info">Coordinator</span>`
        : spec.mayCoordinate
          ? "Candidate"
          : "Member",
      html`<${MemberState} member=${member} />`,
      html`<div class="chips">${Object.entries(metadata.labels ?? {}).map(([key, value]) => html`<span class="chip">${key}=${value}</span>`)}</div>`,
    ];
  }
  return html`
    <${KindCard} title="Members" resource=${MEMBERS} loaded=${useObjectList(MEMBERS)} titles=${["Name", "Role", "State", "Labels"]} row=${row}>
      <${EmptyState} icon="federation" title="This cluster is not in a federation">
        Federated clusters share workloads and Services. Start a federation with <code>holdfast federation init NAME</code>, or join one with <code>holdfast federation join NAME</code>.
      <//>
    <//>
  `;
}

/** @param {{member: any}} props */
function MemberState({ member }) {
  const condition = member.status?.conditions?.[0];
  const note =
    condition?.message && html`<p class="muted cell-note">${sentence(condition.message)}</p>`;
  if (member.spec.membership)
    return html`<span class="badge">${member.metadata.deletionTimestamp ? "Leaving" : "This cluster"}</span>${note}`;
  const [state, tone] = STATES[condition?.status] ?? ["Unknown", "warning"];
  return html`
    <span class="row"><span class="badge ${tone}">${state}</span>${condition && html`<span class="muted">for <${Age} time=${unixTime(condition.lastTransitionTime)} /></span>`}</span>
    ${note}
  `;
}

/** @param {any} placement */
function placementHealth(placement) {
  const failure = ["Stalled", "Degraded"]
    .map((type) => conditionOf(placement, type))
    .find((condition) => condition?.status === "True");
  if (failure) return { health: "Degraded", message: failure.message };
  const ready = conditionOf(placement, "Ready");
  const isCurrent = placement.status?.observedGeneration === placement.metadata.generation;
  return ready?.status === "True" && isCurrent
    ? { health: "Healthy" }
    : { health: "Progressing", message: ready?.message };
}

/** @param {{namespace: string}} props */
function Placements({ namespace }) {
  /** @param {any} placement */
  function row(placement) {
    const { objects = 0, readyObjects = 0, clusters = [] } = placement.status ?? {};
    /** @param {string} field */
    const sum = (field) =>
      clusters.reduce(
        (/** @type {number} */ total, /** @type {any} */ cluster) => total + (cluster[field] ?? 0),
        0,
      );
    return [
      html`<${ObjectLink} resource=${PLACEMENTS} metadata=${placement.metadata} detail=${placement.metadata.namespace} />`,
      html`<${HealthCell} ...${placementHealth(placement)} />`,
      `${readyObjects}/${objects}`,
      `${sum("availableReplicas")}/${sum("replicas")}`,
      clusters.map(clusterShare),
    ];
  }
  return html`
    <${KindCard} title="Placements" resource=${PLACEMENTS} loaded=${useObjectList(PLACEMENTS, namespace)}
      titles=${["Name", "Health", "Ready objects", "Available pods", "Clusters"]} row=${row}>
      <${EmptyState} icon=${PLACEMENTS} title="No Placements">
        A Placement runs an application in several clusters. It belongs in the coordinator, in a namespace with the label <code>holdfast.dev/templates-for</code>.
      <//>
    <//>
  `;
}

/** @param {any} cluster */
function clusterShare({
  name,
  silent,
  objects = 0,
  readyObjects = 0,
  replicas = 0,
  availableReplicas = 0,
}) {
  if (silent) return html`<${ClusterLine} name=${name} tone="bad" text="silent" />`;
  const text = `${readyObjects}/${objects} objects, ${availableReplicas}/${replicas} pods`;
  return html`<${ClusterLine} name=${name} tone=${readyObjects < objects ? "warning" : "good"} text=${text} />`;
}

/** @param {{name: string, tone: string, text?: string}} props */
function ClusterLine({ name, tone, text }) {
  return html`<div class="row unbroken"><span class="dot ${tone}" /><strong>${name}</strong> <span class="muted">${text}</span></div>`;
}

/** Return the names of the silent members, or undefined if the user may not know them. */
function useSilentMembers() {
  return useObjectList(may("list", MEMBERS) ? MEMBERS : null)
    .data?.items.filter((member) => conditionOf(member, "Reachable")?.status === "False")
    .map(({ metadata }) => metadata.name);
}

/** @param {TableWindow} table @param {TableRow} row @param {string} title */
function cellOf({ columns }, row, title) {
  return row.cells[columns.findIndex(({ name }) => name === title)];
}

/** @param {{namespace: string}} props */
function SharedServices({ namespace }) {
  // The copy of a silent member's export keeps its last counts.
  const silent = useSilentMembers();
  const mayCount = may("list", EXPORTED_SERVICES, namespace);
  /** @type {import("../client/hooks.js").Loaded<TableWindow>} */
  const { data } = useLive(mayCount ? { table: { resource: EXPORTED_SERVICES, namespace } } : null);
  const readyCounts = new Map(
    data?.rows.map((exported) => [
      `${exported.namespace}/${exported.name.split(".")[0]}/${cellOf(data, exported, "Cluster")}`,
      cellOf(data, exported, "Ready"),
    ]),
  );
  /** @param {any} imported */
  function row(imported) {
    const { metadata, spec = {}, status = {} } = imported;
    const ready = conditionOf(imported, "Ready");
    /** @param {{cluster: string}} exporter */
    function endpoints({ cluster }) {
      if (silent?.includes(cluster))
        return html`<${ClusterLine} name=${cluster} tone="bad" text="silent" />`;
      const counts = readyCounts.get(`${metadata.namespace}/${metadata.name}/${cluster}`);
      const tone = counts ? (counts.startsWith("0/") ? "warning" : "good") : "neutral";
      return html`<${ClusterLine} name=${cluster} tone=${tone} text=${counts && `${counts} endpoints ready`} />`;
    }
    return [
      html`<${ObjectLink} resource=${SERVICE_IMPORTS} metadata=${metadata} detail="${metadata.name}.${metadata.namespace}.svc.clusterset.local" />`,
      ready?.status === "False"
        ? html`<${HealthCell} health="Degraded" message=${ready.message} />`
        : spec.type === "Headless"
          ? "Headless"
          : spec.ips?.join(", "),
      spec.ports
        ?.map((/** @type {any} */ { port, protocol = "TCP" }) => `${port}/${protocol}`)
        .join(", "),
      html`${status.clusters?.map(endpoints)}${!silent && ready?.status === "True" && html`<p class="muted cell-note">${sentence(ready.message ?? "")}</p>`}`,
    ];
  }
  return html`
    <${KindCard} title="Shared Services" resource=${SERVICE_IMPORTS} loaded=${useObjectList(SERVICE_IMPORTS, namespace)}
      titles=${["Name", "Address", "Ports", "Exported by"]} row=${row}>
      <${EmptyState} icon="services" title="No shared Services">
        Create a ServiceExport with a Service's name, and every member reaches it at <code>NAME.NAMESPACE.svc.clusterset.local</code>.
      <//>
    <//>
  `;
}
