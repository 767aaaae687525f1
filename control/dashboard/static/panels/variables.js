// The variables that an application's pods get. The page asks for a value only when the user does.
import {
  ChangeVariableDialog,
  SetVariablesDialog,
  UnsetVariableDialog,
} from "../actions/variables.js";
import { mayRelease } from "../client/applications.js";
import { useLive } from "../client/hooks.js";
import { route, setQuery } from "../shell/router.js";
import { Button, Select } from "../ui/controls.js";
import { plural, sentence } from "../ui/format.js";
import { Card } from "../ui/layout.js";
import { EmptyState, whenLoaded } from "../ui/states.js";
import { PlainTable } from "../ui/table.js";
import { html, useState } from "../vendor/core.js";

/** @param {{target: Target, open: import("../ui/dialog.js").OpenDialog}} props */
export function Variables({ target, open }) {
  /** @type {import("../client/hooks.js").Loaded<VariablesReply>} */
  const loaded = useLive({ action: { verb: "variables", ...target } });
  const names = target.resource === "sites" ? [] : (loaded.data?.services ?? []);
  const service = names.find((name) => name === route.value.query.service) ?? "";
  const [shown, setShown] = useState("");
  const mayChange = mayRelease(target.namespace);

  /** Services that agree on a value share a row, unless one is selected. @param {VariableRow} item */
  function row({ name: variable, services: all }) {
    const services = service ? [service] : all;
    const key = `${services}/${variable}`;
    const verb = shown === key ? "Hide" : "Show";
    return [
      html`<code class="wrapped"><strong>${variable}</strong></code>`,
      html`<span class="wrapped">${services.join(", ")}</span>`,
      shown === key
        ? html`<${Value} action=${{ ...target, variable, service: services[0] }} />`
        : html`<span class="muted" role="img" aria-label="Hidden">••••••••</span>`,
      html`
        <div class="toolbar">
          <${Button} aria-label="${verb} ${variable}" onClick=${() => setShown(shown === key ? "" : key)}>${verb}<//>
          ${mayChange && html`<${Button} aria-label="Change ${variable}" onClick=${() => open(ChangeVariableDialog, { services, variable })}>Change<//>`}
          ${mayChange && html`<${Button} aria-label="Unset ${variable}" onClick=${() => open(UnsetVariableDialog, { services, variable })}>Unset<//>`}
        </div>
      `,
    ];
  }
  const options = [["", "All services"], ...names.map((name) => [name, name])];
  return html`
    <div class="toolbar">
      ${names.length > 1 && html`<${Select} label="Services" icon="applications" value=${service} options=${options} onChange=${(/** @type {string} */ name) => setQuery({ service: name })} />`}
      <span class="spacer" />
      ${mayChange && html`<${Button} variant="primary" icon="plus" disabled=${!loaded.data} onClick=${() => open(SetVariablesDialog, { names, service })}>Set variables<//>`}
    </div>
    <div class="variables">
      <${Card} flush>
        ${whenLoaded(loaded, ({ variables, total }) => {
          const rows = variables.filter(({ services }) => !service || services.includes(service));
          if (!rows.length) return html`<${EmptyState} icon="secrets" title="No variables" />`;
          return html`
            <${PlainTable} label="Variables" centered titles=${["Name", "Services", "Value", "Actions"]} rows=${rows.map(row)} />
            ${total > variables.length && html`<p class="card-note">And ${plural(total - variables.length, "more variable")}, which <code>holdfast app variables</code> lists.</p>`}
          `;
        })}
      <//>
    </div>
  `;
}

/** The value of a variable, which is requested only while this is shown. @param {{action: object}} props */
function Value({ action }) {
  const { data, error } = useLive({ action: { ...action, verb: "variable" } });
  if (data?.value) return html`<code class="wrapped">${data.value}</code>`;
  return html`<span class="muted">${error ? sentence(error.message) : data ? "Empty" : "…"}</span>`;
}
