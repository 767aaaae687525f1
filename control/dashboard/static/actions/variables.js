// The dialogs that change an application's variables.
import { request } from "../client/socket.js";
import { Field, useForm } from "../ui/form.js";
import { html } from "../vendor/core.js";
import { ENVIRONMENT_HINT, released } from "./applications.js";
import { Confirmation } from "./confirmation.js";

/** @typedef {import("./applications.js").TaskProps} TaskProps */
/** @typedef {TaskProps & {variable: string, services: string[]}} VariableProps */

/** The processes of a site share their variables. @param {Target} target @param {string[]} services */
const scopeOf = (target, services) => ({
  ...target,
  services: target.resource === "sites" ? [] : services,
});

/** @param {TaskProps & {names: string[], service: string}} props `names` are those of the services. */
export function SetVariablesDialog({ target, names, service, onClose }) {
  const { values, field, submit } = useForm({ environment: "", service });
  const run = async () =>
    released(
      target,
      await submit("set-variables", scopeOf(target, [values.service].filter(Boolean))),
    );
  const options = [["", "The application"], ...names.map((name) => [name, `Only ${name}`])];
  return html`
    <${Confirmation} title="Set variables of ${target.name}" verb="Set and release" run=${run} onClose=${onClose}>
      <${Field} label="Variables" ...${field("environment")} rows=${6} autofocus placeholder="NAME=value" hint=${ENVIRONMENT_HINT} />
      ${names.length > 1 && html`<${Field} label="For" ...${field("service")} options=${options} />`}
      <p>The other variables stay. If the new pods fail, the old values return.</p>
    <//>
  `;
}

/** @param {VariableProps} props */
export function ChangeVariableDialog({ target, services, variable, onClose }) {
  const { values, field, submit } = useForm({ value: "" });
  const run = async () =>
    released(target, await submit("set-variable", { ...scopeOf(target, services), variable }));
  return html`
    <${Confirmation} title="Change ${variable}" verb=${values.value ? "Set and release" : "Empty and release"} run=${run} onClose=${onClose}>
      <p>This changes it for <strong>${services.join(", ")}</strong>.</p>
      <${Field} label="New value" ...${field("value")} rows=${3} autofocus hint="It is stored exactly as you type it, without quoting." />
    <//>
  `;
}

/** @param {VariableProps} props */
export function UnsetVariableDialog({ target, services, variable, onClose }) {
  const action = { verb: "unset-variable", ...scopeOf(target, services), variable };
  const run = async () => released(target, await request({ action }));
  return html`
    <${Confirmation} danger title="Unset ${variable}?" verb="Unset and release" run=${run} onClose=${onClose}>
      <p>This releases <strong>${services.join(", ")}</strong> without the variable.</p>
    <//>
  `;
}
