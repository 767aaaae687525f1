// The list of applications, with the unhealthy ones first.
import { useCall } from "../client/hooks.js";
import { namespace, objectHref, route, setQuery } from "../shell/router.js";
import { SearchField } from "../ui/controls.js";
import { count } from "../ui/format.js";
import { Icon } from "../ui/icons.js";
import { Bar, Card, PageHeader } from "../ui/layout.js";
import { EmptyState, NoMatches, whenLoaded } from "../ui/states.js";
import { VirtualTable, useReplyOffset, useWindow } from "../ui/table.js";
import { Age, HealthBadge, healthStyle } from "../ui/text.js";
import { html } from "../vendor/core.js";
import { CreateButton } from "./create.js";
import { DeployButton } from "./deploy.js";

/** @type {import("../ui/table.js").Column<ApplicationSummary>[]} */
const COLUMNS = [
  {
    title: "Name",
    width: 220,
    render: ({ object }) => html`
      <span class="row named">
        <span class="tile small"><${Icon} name=${object.resource} /></span>
        <span class="two-lines">
          <span class="truncate">${object.name}</span>
          <span class="muted truncate">${object.kind} in ${object.namespace}</span>
        </span>
      </span>
    `,
  },
  {
    title: "Health",
    width: 125,
    render: ({ object }) => html`<${HealthBadge} health=${object.health} />`,
  },
  { title: "State", width: 170, render: ({ object }) => object.summary },
  {
    title: "Ready pods",
    width: 110,
    render: ({ object, readyPods, desiredPods }) =>
      desiredPods + readyPods === 0
        ? html`<span class="muted">–</span>`
        : html`
      <span class="ready">
        <span>${readyPods}/${desiredPods}</span>
        <${Bar} value=${readyPods} total=${desiredPods} tone=${healthStyle(object.health).tone} />
      </span>
    `,
  },
  {
    title: "Images",
    width: 200,
    render: ({ images }) =>
      html`<code class="muted" title=${images.join("\n")}>${images.join(", ")}</code>`,
  },
  { title: "Age", width: 60, render: ({ creationTime }) => html`<${Age} time=${creationTime} />` },
];

export function ApplicationsPage() {
  const search = route.value.query.q ?? "";
  const { range, scrolling } = useWindow(`${namespace.value}/${search}`);
  /** @type {import("../client/hooks.js").Loaded<ApplicationsReply>} */
  const loaded = useCall(
    "Overview/Applications",
    { namespace: namespace.value, search, grouped: true, ...range },
    { identity: namespace.value },
  );
  const offset = useReplyOffset(loaded.data, range.offset);
  return html`
    <${PageHeader} title="Applications" badge=${loaded.data && html`<span class="badge">${count(loaded.data.total)}</span>`}>
      <${SearchField} label="Search applications" value=${search} onChange=${(/** @type {string} */ q) => setQuery({ q })} />
      <${CreateButton} />
      <${DeployButton} />
    <//>
    ${whenLoaded(loaded, ({ applications, total }) => {
      if (!total && search) return html`<${Card}><${NoMatches} search=${search} /><//>`;
      if (!total)
        return html`
        <${Card}>
          <${EmptyState} icon="applications" title="No applications yet">
            Deploy an image, or run <code>holdfast deploy</code> or <code>holdfast apply</code>, and it appears here.
          <//>
        <//>
      `;
      return html`<${VirtualTable} label="Applications" columns=${COLUMNS} rows=${applications} total=${total} offset=${offset} rowHeight=${52}
        rowHref=${(/** @type {ApplicationSummary} */ row) => objectHref(row.object)} ...${scrolling} />`;
    })}
  `;
}
