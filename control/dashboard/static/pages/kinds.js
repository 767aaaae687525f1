// Every kind that the user may list, by API group, with custom resources first.
import { kinds } from "../client/discovery.js";
import { may } from "../client/rights.js";
import { href, namespace, route, setQuery } from "../shell/router.js";
import { SearchField } from "../ui/controls.js";
import { Icon } from "../ui/icons.js";
import { Card, PageHeader } from "../ui/layout.js";
import { EmptyState, Loading, NoMatches } from "../ui/states.js";
import { html } from "../vendor/core.js";

/** @typedef {import("../client/discovery.js").Kind} Kind */

export function KindsPage() {
  const search = route.value.query.q ?? "";
  const words = search.toLowerCase().split(" ");
  const listed = kinds.value
    .filter((kind) => may("list", kind.resource, namespace.value))
    .filter(({ plural, kind, group, shortNames }) => {
      const text = [plural, kind, group || "core", ...shortNames].join(" ").toLowerCase();
      return words.every((word) => text.includes(word));
    });
  /** @param {Kind} kind */
  const order = (kind) => `${kind.custom ? 0 : kind.group.includes(".") ? 2 : 1}${kind.group}`;
  const groups = new Set(
    listed.toSorted((a, b) => order(a).localeCompare(order(b))).map((kind) => kind.group),
  );

  let content = html`<div class="kind-groups">${[...groups].map((group) => html`<${KindGroup} key=${group} members=${listed.filter((kind) => kind.group === group)} />`)}</div>`;
  if (may("list", "pods", namespace.value) === undefined) content = html`<${Loading} />`;
  else if (!listed.length && search) content = html`<${Card}><${NoMatches} search=${search} /><//>`;
  else if (!listed.length)
    content = html`<${Card}><${EmptyState} icon="secrets" title="You may not list any kind here">Select another namespace, or ask an administrator for a role.<//><//>`;
  return html`
    <${PageHeader} title="All kinds">
      <${SearchField} label="Search kinds" value=${search} onChange=${(/** @type {string} */ q) => setQuery({ q })} />
    <//>
    ${content}
  `;
}

/** @param {{members: Kind[]}} props */
function KindGroup({ members }) {
  const [{ group, custom }] = members;
  return html`
    <${Card} title=${group || "core"} aside=${custom && html`<span class="badge info">Custom</span>`} flush>
      <div class="kind-links">
        ${members.map(
          (kind) => html`
          <a key=${kind.resource} data-item href=${href(["resources", kind.resource])}>
            <${Icon} name=${kind.resource} /><span class="truncate spacer">${kind.title}</span>
            <code class="muted">${kind.shortNames[0]}</code>
          </a>
        `,
        )}
      </div>
    <//>
  `;
}
