// The page of any object that is not a workload.
import { ActionBar } from "../actions/bar.js";
import { kindOf } from "../client/discovery.js";
import { useLive } from "../client/hooks.js";
import { may } from "../client/rights.js";
import { draftOf } from "../editor/drafts.js";
import { YamlPanel } from "../editor/panel.js";
import { ChangeList } from "../panels/changes.js";
import { DiagnosisCard } from "../panels/diagnosis.js";
import { DescribeView } from "../panels/documents.js";
import { EventList } from "../panels/events.js";
import { Graphs } from "../panels/graphs.js";
import { NodeLoad } from "../panels/load.js";
import { LogViewer } from "../panels/logs.js";
import { NodePods } from "../panels/objects.js";
import { ObjectSummary } from "../panels/summary.js";
import { Traces } from "../panels/traces.js";
import { href } from "../shell/router.js";
import { PodTerminal } from "../terminal/panel.js";
import { PageHeader } from "../ui/layout.js";
import { Notice, whenLoaded } from "../ui/states.js";
import { Tabs } from "../ui/tabs.js";
import { html } from "../vendor/core.js";

/** @typedef {import("../client/discovery.js").Kind} Kind */

/** @param {{kind: Kind, target: Target}} props */
export function ObjectPage({ kind, target }) {
  /** @type {import("../client/hooks.js").Loaded<LiveObject>} */
  const live = useLive({ object: target });
  const object = live.data?.object;
  const exists = Boolean(object);
  const { namespace, name } = target;
  const [isPod, isNode] = [target.resource === "pods", target.resource === "nodes"];
  const hasLogs = isPod || (exists && target.resource === "services");

  /** @type {import("../ui/tabs.js").Tab[]} */
  const tabs = [
    {
      id: "overview",
      title: "Overview",
      shown: exists,
      render: () => html`
        <${DiagnosisCard} target=${target} />
        ${isNode && may("list", "nodes") && html`<${NodeLoad} name=${name} />`}
        <${ObjectSummary} kind=${kind} object=${object} />
      `,
    },
    {
      id: "pods",
      title: "Pods",
      shown: isNode && may("list", "pods"),
      render: () => html`<${NodePods} kind=${kindOf("pods")} node=${name} />`,
    },
    {
      id: "logs",
      title: "Logs",
      shown: hasLogs && may("get", "pods/log", namespace, isPod ? name : ""),
      render: () => html`<${LogViewer} target=${target} containers=${containerNames(object)} />`,
    },
    {
      id: "graphs",
      title: "Graphs",
      shown: exists && (isPod || isNode),
      render: () => html`<${Graphs} target=${target} />`,
    },
    { id: "history", title: "History", render: () => html`<${ChangeList} selection=${target} />` },
    {
      id: "trace",
      title: "Trace",
      shown: exists && isPod,
      render: () => html`<${Traces} target=${target} />`,
    },
    {
      id: "events",
      title: "Events",
      shown: may("list", "events", namespace),
      render: () => html`<${EventList} target=${{ ...target, kind: kind.kind }} />`,
    },
    {
      id: "terminal",
      title: "Terminal",
      shown: exists && isPod && may("create", "pods/exec", namespace, name),
      render: () => html`<${PodTerminal} target=${target} pod=${object} />`,
    },
    {
      id: "describe",
      title: "Describe",
      shown: exists,
      render: () => html`<${DescribeView} text=${live.data?.describe} />`,
    },
    {
      id: "yaml",
      title: "YAML",
      shown: exists || Boolean(draftOf(target)),
      render: () => html`<${YamlPanel} target=${target} text=${live.data?.yaml} />`,
    },
  ];
  const list = isNode ? ["nodes"] : ["resources", kind.resource];
  const crumbs = [{ text: kind.title, href: href(list) }];
  if (namespace) crumbs.push({ text: namespace, href: href(list, { ns: namespace }) });
  return html`
    <${PageHeader} title=${name} icon=${target.resource} crumbs=${crumbs} badge=${object && html`<${StateBadge} object=${object} />`}
      subtitle=${namespace ? `${kind.kind} in ${namespace}` : kind.kind}>
      ${object && html`<${ActionBar} kind=${kind} target=${target} object=${object} />`}
    <//>
    ${live.data && !exists && html`<${MissingNotice} kind=${kind} />`}
    ${whenLoaded(live, () => html`<${Tabs} tabs=${tabs} />`)}
  `;
}

/** @param {{kind: Kind}} props */
export function MissingNotice({ kind }) {
  return html`<${Notice}>This ${kind.kind} does not exist. If it was deleted, what was recorded about it is still shown here.<//>`;
}

/** @param {any} pod @returns {string[]} */
function containerNames(pod) {
  const { initContainers = [], containers = [], ephemeralContainers = [] } = pod?.spec ?? {};
  return [...initContainers, ...containers, ...ephemeralContainers].map(({ name }) => name);
}

/** @param {{object: any}} props */
function StateBadge({ object: { kind, metadata, spec, status } }) {
  if (metadata.deletionTimestamp) return html`<span class="badge warning">Terminating</span>`;
  if (kind === "Pod" && status?.phase === "Succeeded")
    return html`<span class="badge">Completed</span>`;
  const conditions = Array.isArray(status?.conditions) ? status.conditions : [];
  const ready = conditions.find((/** @type {any} */ condition) => condition?.type === "Ready");
  return html`
    ${ready && (ready.status === "True" ? html`<span class="badge good">Ready</span>` : html`<span class="badge bad">Not ready</span>`)}
    ${kind === "Node" && spec?.unschedulable && html`<span class="badge warning">Cordoned</span>`}
  `;
}
