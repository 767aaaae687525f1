// The objects of one kind.
import { ObjectTable, TableControls, useObjectTable } from "../panels/objects.js";
import { namespace } from "../shell/router.js";
import { count } from "../ui/format.js";
import { PageHeader } from "../ui/layout.js";
import { html } from "../vendor/core.js";
import { CreateButton } from "./create.js";

/** @param {{kind: import("../client/discovery.js").Kind}} props */
export function ListPage({ kind }) {
  const table = useObjectTable(kind, kind.namespaced ? namespace.value : "");
  const { data } = table.loaded;
  return html`
    <${PageHeader} title=${kind.title} subtitle=${kind.custom && `${kind.group}/${kind.version}`}
      badge=${data && html`<span class="badge">${count(data.total)}</span>`}>
      <${TableControls} table=${table} />
      <${CreateButton} resource=${kind.resource} />
    <//>
    <${ObjectTable} table=${table} />
  `;
}
