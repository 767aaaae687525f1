// A live table of the objects of one kind. The control node searches and sorts them, and sends
// only the rows in view.
import { BACKUPS } from "../client/discovery.js";
import { useLive } from "../client/hooks.js";
import { objectHref, route, setQuery } from "../shell/router.js";
import { SearchField, Switch } from "../ui/controls.js";
import { Card } from "../ui/layout.js";
import { EmptyState, NoMatches, whenLoaded } from "../ui/states.js";
import { VirtualTable, useWindow } from "../ui/table.js";
import { Age, Status } from "../ui/text.js";
import { html, useMemo } from "../vendor/core.js";

const CHARACTER_PX = 7.6;
const PADDING_PX = 26;
const COLUMN_PX_MAX = 380;

/** @typedef {import("../client/discovery.js").Kind} Kind */
/** @typedef {{table: ReturnType<typeof useObjectTable>}} TableProps */

/**
 * Subscribe to a table with the search and the order that the address gives.
 * @param {Kind} kind
 * @param {string} namespace
 */
export function useObjectTable(kind, namespace, fieldSelector = "") {
  // The first column of Events is their time.
  const { q: search = "", sort = kind.resource === "events" ? "0" : "", desc } = route.value.query;
  const source = { resource: kind.resource, namespace, fieldSelector };
  const query = {
    ...source,
    search,
    sortColumn: /^\d\d?$/.test(sort) ? Number(sort) : -1,
    descending: Boolean(desc),
  };
  const identity = JSON.stringify(source);
  const { range, scrolling } = useWindow(JSON.stringify(query));
  /** @type {import("../client/hooks.js").Loaded<TableWindow>} */
  const loaded = useLive({ table: { ...query, ...range } }, { identity });
  /** The widths only grow, so that columns do not jump while the user scrolls. @type {Map<string, number>} */
  const widths = useMemo(() => new Map(), [identity]);
  return { kind, query, search, loaded, scrolling, widths };
}

/** @param {TableProps} props */
export function TableControls({ table: { kind, search, loaded } }) {
  return html`
    ${
      loaded.data?.columns.some((column) => column.wide) &&
      html`
      <${Switch} checked=${Boolean(route.value.query.wide)} onChange=${(/** @type {boolean} */ wide) => setQuery({ wide: wide ? "1" : "" })}>All columns<//>
    `
    }
    <${SearchField} label="Search ${kind.title}" value=${search} onChange=${(/** @type {string} */ q) => setQuery({ q })} />
  `;
}

/** @param {TableProps} props */
export function ObjectTable({ table }) {
  const { kind, query, search, loaded, scrolling } = table;
  return whenLoaded(loaded, (data) => {
    if (!data.total && search) return html`<${Card}><${NoMatches} search=${search} /><//>`;
    if (!data.total)
      return html`
      <${Card}>
        <${EmptyState} icon=${kind.resource} title="No ${kind.title}">
          ${query.namespace ? `There are none in namespace ${query.namespace}.` : "New ones appear here at once."}
        <//>
      <//>
    `;
    return html`<${VirtualTable} label=${kind.title} columns=${columnsOf(table, data)} rows=${data.rows} total=${data.total} offset=${data.offset}
      rowHref=${(/** @type {TableRow} */ row) => objectHref({ ...row, resource: kind.resource })} ...${scrolling} />`;
  });
}

/**
 * @param {TableProps["table"]} table
 * @param {TableWindow} data
 * @returns {import("../ui/table.js").Column<TableRow>[]}
 */
function columnsOf({ kind, query, widths }, { columns, rows }) {
  /** @param {string} title @param {number} index @param {(row: TableRow) => string} text */
  function column(title, index, text) {
    const characters = Math.max(title.length + 1, ...rows.map((row) => text(row).length));
    const width = Math.max(
      widths.get(title) ?? 0,
      Math.min(characters * CHARACTER_PX + PADDING_PX, COLUMN_PX_MAX),
    );
    widths.set(title, width);
    const isSorted = index === query.sortColumn;
    return {
      title,
      width,
      // A backup's age is that of its data, which can be older than the object.
      render: (/** @type {TableRow} */ row) =>
        title === "Age" && kind.resource === BACKUPS ? text(row) : cell(title, text(row), row),
      sorted: isSorted
        ? /** @type {"ascending" | "descending"} */ (query.descending ? "descending" : "ascending")
        : undefined,
      onSort: () =>
        setQuery({
          sort: String(index),
          desc: isSorted && !query.descending ? "1" : "",
        }),
    };
  }
  const shown = columns.flatMap(({ name, wide }, index) =>
    !wide || route.value.query.wide || name === "Node"
      ? column(name, index, (row) => row.cells[index] ?? "")
      : [],
  );
  if (kind.namespaced && !query.namespace)
    shown.splice(
      1,
      0,
      column("Namespace", -1, (row) => row.namespace),
    );
  return shown;
}

/** @param {string} title @param {string} text @param {TableRow} row */
export function cell(title, text, row) {
  if (title === "Age") return html`<${Age} time=${row.created} />`;
  if (text === "<none>" || text === "<unset>") return html`<span class="muted">–</span>`;
  if (text && (title === "Status" || text === "Warning")) return html`<${Status} status=${text} />`;
  return html`<span title=${text.length > 24 ? text : undefined}>${text}</span>`;
}

/** @param {{kind: Kind, node: string}} props */
export function NodePods({ kind, node }) {
  const table = useObjectTable(kind, "", `spec.nodeName=${node}`);
  return html`<div class="toolbar reversed"><${TableControls} table=${table} /></div><${ObjectTable} table=${table} />`;
}
