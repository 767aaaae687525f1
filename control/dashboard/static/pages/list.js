// The objects of one kind.
import { DeletedVolumes } from "../panels/deleted_volumes.js";
import { ObjectTable, TableControls, useObjectTable } from "../panels/objects.js";
import { namespace } from "../shell/router.js";
import { count } from "../ui/format.js";
import { PageHeader } from "../ui/layout.js";
import { html } from "../vendor/core.js";
import { CreateButton } from "./create.js";

const VOLUME_RESOURCES = ["persistentvolumeclaims", "persistentvolumes"];

/** @param {{kind: import("../client/discovery.js").Kind}} props */
export function ListPage({ kind }) {
  const scope = kind.namespaced ? namespace.value : "";
  const table = useObjectTable(kind, scope);
  const { data } = table.loaded;
  return html`
    <${PageHeader} title=${kind.title} subtitle=${kind.custom && `${kind.group}/${kind.version}`}
      badge=${data && html`<span class="badge">${count(data.total)}</span>`}>
      <${TableControls} table=${table} />
      <${CreateButton} resource=${kind.resource} />
    <//>
    <${ObjectTable} table=${table} />
    ${VOLUME_RESOURCES.includes(kind.resource) && html`<${DeletedVolumes} namespace=${scope} />`}
  `;
}
