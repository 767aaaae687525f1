// The changes to the objects of the selected namespace.
import { ChangeList } from "../panels/changes.js";
import { namespace } from "../shell/router.js";
import { PageHeader } from "../ui/layout.js";
import { html } from "../vendor/core.js";

export function ChangesPage() {
  const scope = namespace.value ? `namespace ${namespace.value}` : "the cluster";
  return html`
    <${PageHeader} title="Changes" subtitle="Who changed what in ${scope}, and when" />
    <${ChangeList} selection=${{ namespace: namespace.value }} />
  `;
}
