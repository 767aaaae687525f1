// The page of a workload: its tree, rollout and objectives, and tabs for everything about it.
import { ActionBar } from "../actions/bar.js";
import { applicationOf } from "../client/applications.js";
import { useCall, useLive } from "../client/hooks.js";
import { may } from "../client/rights.js";
import { draftOf } from "../editor/drafts.js";
import { YamlPanel } from "../editor/panel.js";
import { Advice } from "../panels/advice.js";
import { ChangeList } from "../panels/changes.js";
import { DiagnosisCard } from "../panels/diagnosis.js";
import { DescribeView } from "../panels/documents.js";
import { EventList } from "../panels/events.js";
import { GraphPreview, Graphs } from "../panels/graphs.js";
import { LogViewer } from "../panels/logs.js";
import { Rollout, Scaler } from "../panels/status.js";
import { Traces } from "../panels/traces.js";
import { Tree } from "../panels/tree.js";
import { href, objectHref } from "../shell/router.js";
import { WorkloadTerminal } from "../terminal/panel.js";
import { PageHeader } from "../ui/layout.js";
import { whenLoaded } from "../ui/states.js";
import { Tabs } from "../ui/tabs.js";
import { HealthBadge } from "../ui/text.js";
import { html } from "../vendor/core.js";
import { MissingNotice } from "./object.js";

/** @param {{kind: import("../client/discovery.js").Kind, target: Target}} props */
export function ApplicationPage({ kind, target }) {
  /** @type {import("../client/hooks.js").Loaded<LiveObject>} */
  const live = useLive({ object: target });
  const object = live.data?.object;
  const isMissing = live.data && !object;
  /** @type {import("../client/hooks.js").Loaded<TreeReply>} */
  const tree = useCall("Overview/Tree", isMissing ? null : target);
  const health = tree.data?.application?.object;
  const related = tree.data?.items.map((item) => item.object) ?? [];

  /** @type {import("../ui/tabs.js").Tab[]} */
  const tabs = [
    {
      id: "overview",
      title: "Overview",
      shown: !isMissing,
      render: () =>
        whenLoaded(tree, (data) => html`<${ApplicationOverview} target=${target} tree=${data} />`),
    },
    {
      id: "graphs",
      title: "Graphs",
      shown: !isMissing && may("list", "pods", target.namespace),
      render: () => html`<${Graphs} target=${target} /><${Advice} target=${target} />`,
    },
    {
      id: "logs",
      title: "Logs",
      shown: may("get", "pods/log", target.namespace),
      render: () => html`<${LogViewer} target=${target} />`,
    },
    {
      id: "history",
      title: "History",
      render: () => html`<${ChangeList} selection=${{ ...target, related: true }} />`,
    },
    {
      id: "trace",
      title: "Trace",
      shown: !isMissing,
      render: () => html`<${Traces} target=${target} />`,
    },
    {
      id: "events",
      title: "Events",
      shown: may("list", "events", target.namespace),
      render: () =>
        html`<${EventList} target=${{ ...target, kind: kind.kind }} related=${related} />`,
    },
    {
      id: "terminal",
      title: "Terminal",
      shown: !isMissing && may("create", "pods/exec", target.namespace),
      render: () => whenLoaded(tree, () => html`<${WorkloadTerminal} related=${related} />`),
    },
    {
      id: "describe",
      title: "Describe",
      shown: !isMissing,
      render: () => html`<${DescribeView} text=${live.data?.describe} />`,
    },
    {
      id: "yaml",
      title: "YAML",
      shown: !isMissing || Boolean(draftOf(target)),
      render: () => html`<${YamlPanel} target=${target} text=${live.data?.yaml} />`,
    },
  ];
  const whole = applicationOf(object);
  const crumbs = [
    { text: "Applications", href: href(["applications"]) },
    { text: target.namespace, href: href(["applications"], { ns: target.namespace }) },
    ...(whole ? [{ text: whole.name, href: objectHref(whole) }] : []),
  ];
  return html`
    <${PageHeader} title=${target.name} icon=${target.resource} crumbs=${crumbs}
      badge=${health && html`<${HealthBadge} health=${health.health} />`}
      subtitle=${[kind.kind, health?.summary, tree.data?.application?.images.join(", ")].filter(Boolean).join(" · ")}>
      ${object && html`<${ActionBar} kind=${kind} target=${target} object=${object} scalers=${tree.data?.scalers} />`}
    <//>
    ${isMissing && html`<${MissingNotice} kind=${kind} />`}
    ${whenLoaded(live, () => html`<${Tabs} tabs=${tabs} />`)}
  `;
}

/** @param {{target: Target, tree: TreeReply}} props */
function ApplicationOverview({ target, tree }) {
  const { application, rollout, scalers } = tree;
  return html`
    ${application?.object.health === "Degraded" && html`<${DiagnosisCard} target=${target} />`}
    ${rollout && application && html`<${Rollout} application=${application} status=${rollout} />`}
    <${Tree} tree=${tree} target=${target} />
    ${scalers.map((scaler) => html`<${Scaler} key=${scaler.kind + scaler.name} scaler=${scaler} />`)}
    ${may("list", "pods", target.namespace) && html`<${GraphPreview} target=${target} />`}
  `;
}
