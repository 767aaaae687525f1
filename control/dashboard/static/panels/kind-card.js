// A card with the first objects of one kind, for pages that show several kinds together.
import { collectionPath, kindOf } from "../client/discovery.js";
import { useAsync, useLive } from "../client/hooks.js";
import { rest } from "../client/rest.js";
import { href, objectHref } from "../shell/router.js";
import { sentence } from "../ui/format.js";
import { Card } from "../ui/layout.js";
import { whenLoaded } from "../ui/states.js";
import { PlainTable } from "../ui/table.js";
import { HealthBadge } from "../ui/text.js";
import { html } from "../vendor/core.js";
import { cell } from "./objects.js";

export const REFRESH_MS = 5_000;
const OBJECTS_MAX = 50;

/** @typedef {{items: any[], hasMore: boolean}} ObjectList */

/**
 * Return the first objects of a served kind, and read them again every few seconds.
 * @param {string | null} resource Null reads nothing.
 * @param {string} [namespace]
 * @returns {import("../client/hooks.js").Loaded<ObjectList>}
 */
export function useObjectList(resource, namespace = "") {
  const path = resource ? `${collectionPath(resource, namespace)}?limit=${OBJECTS_MAX}` : "";
  async function load() {
    if (!path) return undefined;
    const { items, metadata } = await rest(path);
    return { items: items ?? [], hasMore: Boolean(metadata?.continue) };
  }
  return useAsync(path, load, path ? REFRESH_MS : 0);
}

/**
 * @param {{title: string, resource: string, loaded: import("../client/hooks.js").Loaded<ObjectList>,
 *   titles: string[], row: (item: any) => Markup[], children?: Markup}} props The children are shown
 *   if there are no objects.
 */
export function KindCard({ title, resource, loaded, titles, row, children }) {
  return html`
    <${Card} title=${title} aside=${html`<a href=${href(["resources", resource])}>All ${kindOf(resource)?.title}</a>`} flush>
      ${whenLoaded(loaded, ({ items }) => (items.length ? html`<${PlainTable} label=${title} titles=${titles} rows=${items.map(row)} />` : children))}
      ${loaded.data?.hasMore && html`<p class="card-note">Only the first ${OBJECTS_MAX} are shown here.</p>`}
    <//>
  `;
}

/**
 * A KindCard with the columns of `holdfast get`. It is left out while it is empty.
 * @param {{title: string, resource: string}} props
 */
export function KindColumnsCard({ title, resource }) {
  /** @type {import("../client/hooks.js").Loaded<TableWindow>} */
  const { data, error } = useLive({ table: { resource, limit: OBJECTS_MAX } });
  if (!error && !data?.total) return null;
  const columns = (data?.columns ?? [])
    .map((column, index) => ({ ...column, index }))
    .filter(({ wide }) => !wide);
  /** @param {TableRow} item */
  const row = (item) =>
    columns.map(({ name, index }) =>
      index
        ? cell(name, item.cells[index] ?? "", item)
        : html`<${ObjectLink} resource=${resource} metadata=${item} />`,
    );
  const loaded = {
    error,
    data: data && { items: data.rows, hasMore: data.total > data.rows.length },
  };
  return html`<${KindCard} title=${title} resource=${resource} loaded=${loaded} titles=${columns.map(({ name }) => name)} row=${row} />`;
}

/** @param {{resource: string, metadata: {namespace?: string, name: string}, detail?: string}} props */
export function ObjectLink({ resource, metadata: { namespace = "", name }, detail }) {
  return html`
    <span class="two-lines">
      <a data-item href=${objectHref({ resource, namespace, name })}><strong>${name}</strong></a>
      ${detail && html`<span class="muted">${detail}</span>`}
    </span>
  `;
}

/** @param {any} object @param {string} type */
export const conditionOf = (object, type) =>
  object.status?.conditions?.find((/** @type {any} */ condition) => condition.type === type);

/** A health badge above its reason. @param {{health: string, message?: string}} props */
export function HealthCell({ health, message }) {
  return html`<${HealthBadge} health=${health} />${message && html`<p class="muted cell-note">${sentence(message)}</p>`}`;
}
