// The nodes, with the resources that their pods request beside those that they use.
import { useCall } from "../client/hooks.js";
import { LOADS, LoadBars, LoadFigures } from "../panels/load.js";
import { objectHref, route, setQuery } from "../shell/router.js";
import { SearchField } from "../ui/controls.js";
import { count } from "../ui/format.js";
import { Card, PageHeader } from "../ui/layout.js";
import { EmptyState, NoMatches, whenLoaded } from "../ui/states.js";
import { VirtualTable, useReplyOffset, useWindow } from "../ui/table.js";
import { HealthBadge } from "../ui/text.js";
import { html } from "../vendor/core.js";

/** @type {import("../ui/table.js").Column<NodeSummary>[]} */
const COLUMNS = [
  {
    title: "Name",
    width: 170,
    render: ({ object, address, version }) => html`
      <span class="two-lines">
        <span class="truncate">${object.name}</span>
        <span class="muted truncate">${[address, version].filter(Boolean).join(" · ")}</span>
      </span>
    `,
  },
  {
    title: "Health",
    width: 170,
    render: ({ object, unschedulable }) => html`
      <span class="row" title=${object.summary}>
        <${HealthBadge} health=${object.health} />
        ${unschedulable ? html`<span class="badge warning">Cordoned</span>` : html`<span class="muted truncate">${object.summary}</span>`}
      </span>
    `,
  },
  ...LOADS.map((resource) => ({
    title: resource.title,
    width: resource.field === "pods" ? 150 : 230,
    render: (/** @type {NodeSummary} */ node) =>
      html`<${LoadBars} resource=${resource} load=${node[resource.field]} compact />`,
  })),
];

export function NodesPage() {
  const search = route.value.query.q ?? "";
  const { range, scrolling } = useWindow(search);
  /** @type {import("../client/hooks.js").Loaded<NodeSummariesReply>} */
  const loaded = useCall("Overview/Nodes", { search, ...range }, { identity: "nodes" });
  const offset = useReplyOffset(loaded.data, range.offset);
  return html`
    <${PageHeader} title="Nodes" badge=${loaded.data && html`<span class="badge">${count(loaded.data.total)}</span>`}>
      <${SearchField} label="Search nodes" value=${search} onChange=${(/** @type {string} */ q) => setQuery({ q })} />
    <//>
    ${whenLoaded(loaded, ({ nodes, total, sum }) => {
      if (!total && search) return html`<${Card}><${NoMatches} search=${search} /><//>`;
      if (!total)
        return html`<${Card}><${EmptyState} icon="nodes" title="No nodes yet">A machine appears here when it has joined the cluster.<//><//>`;
      return html`
        <div class="loads">
          ${LOADS.map((resource) => html`<${Card}><${LoadFigures} resource=${resource} load=${sum?.[resource.field]} /><//>`)}
        </div>
        <${VirtualTable} label="Nodes" columns=${COLUMNS} rows=${nodes} total=${total} offset=${offset} rowHeight=${56}
          rowHref=${(/** @type {NodeSummary} */ row) => objectHref(row.object)} ...${scrolling} />
      `;
    })}
  `;
}
