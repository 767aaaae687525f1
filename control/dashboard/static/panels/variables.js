// The variables that an application's pods get, and those that the cluster stores for it. The page
// asks for a value only when the user does.
import {
  ChangeVariableDialog,
  DiscardStagedDialog,
  ReleaseStagedDialog,
  SetVariablesDialog,
  UnsetVariableDialog,
} from "../actions/variables.js";
import { mayRelease } from "../client/applications.js";
import { useLive } from "../client/hooks.js";
import { route, setQuery } from "../shell/router.js";
import { Button, Select } from "../ui/controls.js";
import { plural, sentence } from "../ui/format.js";
import { Card } from "../ui/layout.js";
import { EmptyState, Notice, whenLoaded } from "../ui/states.js";
import { PlainTable } from "../ui/table.js";
import { html, useState } from "../vendor/core.js";

/** @typedef {{target: Target, open: import("../ui/dialog.js").OpenDialog}} VariablesProps */

/** @param {VariablesProps} props */
export function Variables(props) {
  const loaded = useLive({ action: { verb: "variables", ...props.target } });
  return whenLoaded(loaded, (data) => html`<${Tables} ...${props} data=${data} />`);
}

/** @param {VariablesProps & {data: VariablesReply}} props */
function Tables({ target, open, data }) {
  // The processes of a site share their variables.
  const isSite = target.resource === "sites";
  const names = isSite ? [] : data.services;
  const service = names.find((name) => name === route.value.query.service) ?? "";
  const [shown, setShown] = useState("");
  const mayChange = mayRelease(target.namespace);

  /** @param {string} verb @param {string} variable @param {() => void} onClick */
  const button = (verb, variable, onClick) =>
    html`<${Button} aria-label="${verb} ${variable}" onClick=${onClick}>${verb}<//>`;
  /**
   * Return the cells with a variable's value and its buttons.
   * @param {string} variable
   * @param {string} source The service whose value is shown, or "" for the stored one.
   * @param {Markup} buttons
   */
  function valueCells(variable, source, buttons) {
    const key = `${source}/${variable}`;
    const isShown = shown === key;
    return [
      isShown
        ? html`<${Value} action=${{ ...target, variable, service: source }} />`
        : html`<span class="muted" role="img" aria-label="Hidden">••••••••</span>`,
      html`<div class="toolbar">${button(isShown ? "Hide" : "Show", variable, () => setShown(isShown ? "" : key))}${mayChange && buttons}</div>`,
    ];
  }
  /** @param {{variable: string, services: string[], isStored: boolean}} props */
  const changes = (props) => html`
    ${button("Change", props.variable, () => open(ChangeVariableDialog, props))}
    ${button("Unset", props.variable, () => open(UnsetVariableDialog, props))}
  `;

  /** Services that agree on a value share a row, unless one is selected. @param {VariableRow} item */
  function runningRow({ name: variable, services: all, isStored }) {
    const listed = service ? [service] : all;
    const services = isSite || (isStored && !service) ? [] : listed;
    return [
      html`<${Name} name=${variable} />`,
      html`<span class="wrapped">${listed.join(", ")}</span>`,
      ...valueCells(variable, listed[0], changes({ variable, services, isStored })),
    ];
  }

  /** @param {StoredVariableRow} item */
  function storedRow({ name: variable, isStaged, isRemoved }) {
    const discard = button("Discard", variable, () => open(DiscardStagedDialog, { variable }));
    const buttons = isStaged ? discard : changes({ variable, services: [], isStored: true });
    return [
      html`<${Name} name=${variable} />`,
      isStaged
        ? html`<span class="badge warning">${isRemoved ? "Removal staged" : "Staged"}</span>`
        : "Released",
      ...(isRemoved
        ? [null, mayChange && html`<div class="toolbar">${discard}</div>`]
        : valueCells(variable, "", buttons)),
    ];
  }

  const rows = data.variables.filter(({ services }) => !service || services.includes(service));
  const staged = data.stored.filter(({ isStaged }) => isStaged).map(({ name }) => name);
  const options = [["", "All services"], ...names.map((name) => [name, name])];
  return html`
    <div class="toolbar">
      ${names.length > 1 && html`<${Select} label="Services" icon="applications" value=${service} options=${options} onChange=${(/** @type {string} */ name) => setQuery({ service: name })} />`}
      <span class="spacer" />
      ${mayChange && html`<${Button} variant="primary" icon="plus" onClick=${() => open(SetVariablesDialog, { names, service })}>Set variables<//>`}
    </div>
    ${
      staged.length > 0 &&
      html`
      <${Notice}>
        The next deploy or change also releases ${plural(staged.length, "staged variable")}.${" "}
        ${mayChange && data.services.length > 0 && html`<button type="button" class="text-button" onClick=${() => open(ReleaseStagedDialog, { names: staged })}>Release now</button>`}
      <//>
    `
    }
    <div class="variables stack">
      <${Card} title="What the pods get" flush>
        ${rows.length ? html`<${PlainTable} label="Variables" centered titles=${["Name", "Services", "Value", "Actions"]} rows=${rows.map(runningRow)} />` : html`<${EmptyState} icon="secrets" title="No variables" />`}
      <//>
      ${
        data.stored.length > 0 &&
        html`
        <${Card} title="Stored in the cluster" flush>
          <${PlainTable} label="Stored" centered titles=${["Name", "State", "Value", "Actions"]} rows=${data.stored.map(storedRow)} />
          <p class="card-note">A deploy keeps these, whatever its shell and .env say.</p>
        <//>
      `
      }
      ${data.omitted > 0 && html`<p class="muted">And ${plural(data.omitted, "more variable")}, which <code>holdfast app variables</code> lists.</p>`}
    </div>
  `;
}

/** @param {{name: string}} props */
const Name = ({ name }) => html`<code class="wrapped"><strong>${name}</strong></code>`;

/** The value of a variable, which is requested only while this is shown. @param {{action: object}} props */
function Value({ action }) {
  const { data, error } = useLive({ action: { ...action, verb: "variable" } });
  if (data?.value) return html`<code class="wrapped">${data.value}</code>`;
  return html`<span class="muted">${error ? sentence(error.message) : data ? "Empty" : "…"}</span>`;
}
