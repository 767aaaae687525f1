// The first page: what is wrong and why, then counts, the cluster's load and recent changes.
import { useCall } from "../client/hooks.js";
import { may } from "../client/rights.js";
import { RecentChanges } from "../panels/changes.js";
import { Diagnosis } from "../panels/diagnosis.js";
import { ClusterLoad } from "../panels/load.js";
import { href, namespace, objectHref } from "../shell/router.js";
import { Button } from "../ui/controls.js";
import { count, plural, sentence } from "../ui/format.js";
import { Icon } from "../ui/icons.js";
import { Bar, Card, PageHeader } from "../ui/layout.js";
import { Pager, currentPage } from "../ui/pager.js";
import { EmptyState, whenLoaded } from "../ui/states.js";
import { Age, healthStyle } from "../ui/text.js";
import { html, useState } from "../vendor/core.js";

const PAGE_SIZE = 20;
/** The details of this many problems are shown at first. */
const OPEN_MAX = 3;
const APPLICATIONS_MAX = 12;
/** @type {Record<string, {title: string, path: string[]}>} */
const GROUPS = {
  nodes: { title: "Nodes", path: ["nodes"] },
  applications: { title: "Applications", path: ["applications"] },
  pods: { title: "Pods", path: ["resources", "pods"] },
};

export function OverviewPage() {
  const page = currentPage();
  const request = { namespace: namespace.value, offset: (page - 1) * PAGE_SIZE, limit: PAGE_SIZE };
  /** @type {import("../client/hooks.js").Loaded<ProblemsReply>} */
  const problems = useCall("Overview/Problems", request, { identity: request.namespace });
  const { total = 0, counts = [], unknown = [] } = problems.data ?? {};
  const [tone, state] = unknown.length ? ["", "Partly unknown"] : ["good", "No problems"];
  const badge =
    problems.data &&
    html`<span class="badge ${total ? "bad" : tone}">${total ? plural(total, "problem") : state}</span>`;
  return html`
    <${PageHeader} title="Overview" badge=${badge} subtitle=${request.namespace ? `Namespace ${request.namespace}` : "All namespaces"} />
    <div class="with-aside">
      <div class="stack">
        ${whenLoaded(
          problems,
          (data) => html`
          ${data.problems.map((problem, index) => html`<${Problem} key=${keyOf(problem, data.problems)} problem=${problem} startsOpen=${index < OPEN_MAX} />`)}
          ${unknown.length > 0 && html`<${Unknown} objects=${unknown} />`}
          ${
            !total &&
            !unknown.length &&
            html`
            <${Card}>
              <${EmptyState} icon="healthy" tone="good" title="Everything is working">
                If something fails, it appears here with its cause.
              <//>
            <//>
          `
          }
          ${(total > PAGE_SIZE || page > 1) && html`<${Pager} page=${page} pages=${Math.ceil(total / PAGE_SIZE)} />`}
        `,
        )}
        ${problems.data && html`<${Applications} namespace=${request.namespace} />`}
      </div>
      <div class="stack">
        ${counts.length > 0 && html`<${Counts} counts=${counts} />`}
        ${may("list", "nodes") && html`<${ClusterLoad} />`}
        <${RecentChanges} namespace=${request.namespace} />
      </div>
    </div>
  `;
}

/** An object can have several problems. @param {ObjectProblem} problem @param {ObjectProblem[]} all */
function keyOf(problem, all) {
  const path = objectHref(problem.object);
  return `${path} ${all.filter(({ object }) => objectHref(object) === path).indexOf(problem)}`;
}

/** What could not be measured. @param {{objects: ObjectHealth[]}} props */
function Unknown({ objects }) {
  return html`
    <${Card} title="Unknown">
      ${objects.map(({ kind, namespace, name, summary }) => html`<p><strong>${kind} ${namespace && `${namespace}/`}${name}:</strong> ${sentence(summary)}</p>`)}
    <//>
  `;
}

/** @param {{problem: ObjectProblem, startsOpen: boolean}} props */
function Problem({
  problem: { object, cause, sinceTime, why, affected, affectedCount },
  startsOpen,
}) {
  const [isOpen, setOpen] = useState(startsOpen);
  const { tone } = healthStyle(object.health);
  return html`
    <article class="card problem">
      <div class="problem-header">
        <span class="tile small ${tone}"><${Icon} name=${object.resource} /></span>
        <div class="problem-title">
          <div class="row">
            <h2 class="truncate">${may("get", object.resource, object.namespace, object.name) ? html`<a data-item href=${objectHref(object)}>${object.name}</a>` : object.name}</h2>
            <span class="muted truncate">${object.kind}${object.namespace && ` in ${object.namespace}`}</span>
            <span class="spacer" />
            ${sinceTime > 0 && html`<span class="muted row">for <${Age} time=${sinceTime} /></span>`}
            ${object.summary && html`<span class="badge ${tone}"><span class="truncate">${object.summary}</span></span>`}
          </div>
          <p>${sentence(cause)}</p>
          ${affectedCount > 0 && html`<p class="muted">It affects ${affected.join(", ")}${affectedCount > affected.length && ` and ${affectedCount - affected.length} more`}.</p>`}
        </div>
        ${why && html`<${Button} variant="quiet" icon=${isOpen ? "up" : "down"} label="Details of ${object.name}" aria-expanded=${isOpen} onClick=${() => setOpen(!isOpen)} />`}
      </div>
      ${isOpen && why && html`<div class="problem-body"><${Diagnosis} reply=${why} /></div>`}
    </article>
  `;
}

/** @param {{counts: HealthCount[]}} props */
function Counts({ counts }) {
  return html`
    <${Card} title="Healthy" flush>
      <div class="counts">
        ${counts
          .filter(({ group }) => group in GROUPS)
          .map(
            ({ group, total, healthy }) => html`
          <a key=${group} href=${href(GROUPS[group].path)} class=${healthy < total ? "incomplete" : ""}>
            <span class="muted">${GROUPS[group].title}</span>
            <span><span class="figure">${count(healthy)}</span> <span class="muted">of ${count(total)}</span></span>
            <${Bar} value=${healthy} total=${total} tone="good" />
          </a>
        `,
          )}
      </div>
    <//>
  `;
}

/** @param {{namespace: string}} props */
function Applications({ namespace }) {
  /** @type {import("../client/hooks.js").Loaded<ApplicationsReply>} */
  const { data } = useCall("Overview/Applications", {
    namespace,
    grouped: true,
    limit: APPLICATIONS_MAX,
  });
  if (!data?.total) return null;
  return html`
    <${Card} title="Applications" aside=${html`<a href=${href(["applications"])}>All ${count(data.total)}</a>`} flush>
      <div class="application-links">
        ${data.applications.map(
          ({ object }) => html`
          <a key=${objectHref(object)} class="row named" data-item href=${objectHref(object)}>
            <span class="tile small ${healthStyle(object.health).tone}" role="img" aria-label=${object.health}><${Icon} name=${object.resource} /></span>
            <span class="two-lines">
              <strong class="truncate">${object.name}</strong>
              <span class="muted truncate">${!namespace && `${object.namespace} · `}${object.summary}</span>
            </span>
          </a>
        `,
        )}
      </div>
    <//>
  `;
}
