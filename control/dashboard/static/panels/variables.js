// The variables of an application. The page asks for a value only when the user does.
import {
  ChangeVariableDialog,
  SetVariablesDialog,
  UnsetVariableDialog,
  VariableValue,
} from "../actions/applications.js";
import { mayRelease } from "../client/applications.js";
import { useLive } from "../client/hooks.js";
import { route, setQuery } from "../shell/router.js";
import { Button, Select } from "../ui/controls.js";
import { plural } from "../ui/format.js";
import { Card } from "../ui/layout.js";
import { EmptyState, whenLoaded } from "../ui/states.js";
import { PlainTable } from "../ui/table.js";
import { html, useState } from "../vendor/core.js";

/**
 * @param {{target: Target, summary: ApplicationReply, revision: string,
 *   open: import("../ui/dialog.js").OpenDialog}} props `revision` changes with each release.
 */
export function Variables({ target, summary: { services, mainServices }, revision, open }) {
  // The processes of a site share their variables.
  const options = [
    ...(mainServices.length ? [["", mainServices.join(", ")]] : []),
    ...(target.resource === "sites" ? [] : services)
      .filter(({ name }) => name !== mainServices.join())
      .map(({ name }) => [name, mainServices.includes(name) ? `Only ${name}` : name]),
  ];
  const [service] = options.find(([name]) => name === route.value.query.service) ??
    options[0] ?? [""];
  const action = { ...target, service, revision };
  /** @type {import("../client/hooks.js").Loaded<{names: string[], total: number}>} */
  const loaded = useLive({ action: { ...action, verb: "variables" } }, { identity: service });
  const [shown, setShown] = useState("");
  const mayChange = mayRelease(target.namespace);

  /** @param {string} variable */
  function row(variable) {
    const key = `${service}/${variable}`;
    const verb = shown === key ? "Hide" : "Show";
    return [
      html`<code class="wrapped"><strong>${variable}</strong></code>`,
      shown === key
        ? html`<${VariableValue} action=${{ ...action, variable }} />`
        : html`<span class="muted" role="img" aria-label="Hidden">••••••••</span>`,
      html`
        <div class="toolbar">
          <${Button} aria-label="${verb} ${variable}" onClick=${() => setShown(shown === key ? "" : key)}>${verb}<//>
          ${mayChange && html`<${Button} aria-label="Change ${variable}" onClick=${() => open(ChangeVariableDialog, { service, variable })}>Change<//>`}
          ${mayChange && html`<${Button} aria-label="Unset ${variable}" onClick=${() => open(UnsetVariableDialog, { service, variable })}>Unset<//>`}
        </div>
      `,
    ];
  }
  return html`
    <div class="toolbar">
      ${options.length > 1 && html`<${Select} label="Services" icon="applications" value=${service} options=${options} onChange=${(/** @type {string} */ name) => setQuery({ service: name })} />`}
      <span class="spacer" />
      ${mayChange && html`<${Button} variant="primary" icon="plus" onClick=${() => open(SetVariablesDialog, { service })}>Set variables<//>`}
    </div>
    <div class="variables">
      <${Card} flush>
        ${whenLoaded(loaded, ({ names, total }) =>
          total
            ? html`
            <${PlainTable} label="Variables" centered titles=${["Name", "Value", "Actions"]} rows=${names.map(row)} />
            ${total > names.length && html`<p class="card-note">And ${plural(total - names.length, "more variable")}, which <code>holdfast app variables</code> lists.</p>`}`
            : html`<${EmptyState} icon="secrets" title="No variables" />`,
        )}
      <//>
    </div>
  `;
}
