// The dialogs that change an application's variables. Without services, they are the stored ones.
import { request } from "../client/socket.js";
import { Field, useForm } from "../ui/form.js";
import { html, useState } from "../vendor/core.js";
import { Checkbox, ENVIRONMENT_HINT, released } from "./applications.js";
import { Confirmation } from "./confirmation.js";

/** @typedef {import("./applications.js").TaskProps} TaskProps */
/** @typedef {TaskProps & {variable: string, services: string[]}} VariableProps */

/** Return whether to stage a change, and the checkbox for that. @param {string[]} services */
function useStaging(services) {
  const [isChecked, setChecked] = useState(false);
  const isOffered = !services.length;
  return {
    stage: isOffered && isChecked,
    checkbox:
      isOffered &&
      html`<${Checkbox} checked=${isChecked} onChange=${setChecked}>Only stage it. The next deploy or change releases it.<//>`,
  };
}

/** @param {{services: string[]}} props */
function Scope({ services }) {
  return services.length
    ? html`only for <strong>${services.join(", ")}</strong>`
    : "for the whole application";
}

/** @param {TaskProps & {names: string[], service: string}} props `names` are those of the services. */
export function SetVariablesDialog({ target, names, service, onClose }) {
  const { values, field, submit } = useForm({ environment: "", random: "", service });
  const services = [values.service].filter(Boolean);
  const { stage, checkbox } = useStaging(services);
  const run = async () =>
    released(target, await submit("set-variables", { ...target, services, stage }));
  const options = [["", "The whole application"], ...names.map((name) => [name, `Only ${name}`])];
  return html`
    <${Confirmation} title="Set variables of ${target.name}" verb=${stage ? "Stage" : "Set and release"} run=${run} onClose=${onClose}>
      <${Field} label="Variables" ...${field("environment")} rows=${5} autofocus placeholder="NAME=value" hint=${ENVIRONMENT_HINT} />
      <${Field} label="Names that get a random value" ...${field("random")} placeholder="SECRET_KEY" hint="Optional. Separate them with spaces." />
      ${
        names.length > 1 &&
        html`<${Field} label="For" ...${field("service")} options=${options}
          hint=${!values.service && "They are stored, and fill ${NAME} in the Compose file. A name that nothing refers to goes to the services with your own code."} />`
      }
      ${checkbox}
    <//>
  `;
}

/** @param {VariableProps} props */
export function ChangeVariableDialog({ target, services, variable, onClose }) {
  const { values, field, submit } = useForm({ value: "" });
  const [generate, setGenerate] = useState(false);
  const { stage, checkbox } = useStaging(services);
  const run = async () =>
    released(
      target,
      await submit("set-variable", { ...target, services, variable, generate, stage }),
    );
  const verb = `${values.value || generate ? "Set" : "Empty"} and ${stage ? "stage" : "release"}`;
  return html`
    <${Confirmation} title="Change ${variable}" verb=${verb} run=${run} onClose=${onClose}>
      <p>This changes it <${Scope} services=${services} />.</p>
      <${Field} label="New value" ...${field("value")} rows=${3} autofocus disabled=${generate} hint="It is stored exactly as you type it, without quoting." />
      <${Checkbox} checked=${generate} onChange=${setGenerate}>Generate a random value<//>
      ${checkbox}
    <//>
  `;
}

/** @param {VariableProps & {isStored?: boolean}} props Only a stored one's removal can be staged. */
export function UnsetVariableDialog({ target, services, variable, isStored, onClose }) {
  const { stage, checkbox } = useStaging(services);
  const action = { verb: "unset-variable", ...target, services, variable, stage };
  const run = async () => released(target, await request({ action }));
  return html`
    <${Confirmation} danger title="Unset ${variable}?" verb="Unset and ${stage ? "stage" : "release"}" run=${run} onClose=${onClose}>
      <p>This removes it <${Scope} services=${services} />.</p>
      ${isStored && checkbox}
    <//>
  `;
}

/** @param {TaskProps & {names: string[]}} props */
export function ReleaseStagedDialog({ target, names, onClose }) {
  const action = { verb: "release-staged", ...target };
  const run = async () => released(target, await request({ action }));
  return html`
    <${Confirmation} title="Release the staged variables?" verb="Release" run=${run} onClose=${onClose}>
      <p>The services that use <strong>${names.join(", ")}</strong> get new pods. If those fail, the old values return.</p>
    <//>
  `;
}

/** @param {TaskProps & {variable: string}} props */
export function DiscardStagedDialog({ target, variable, onClose }) {
  async function run() {
    await request({ action: { verb: "discard-staged", ...target, variable } });
    return `${variable} is no longer staged.`;
  }
  return html`
    <${Confirmation} danger title="Discard the staged change of ${variable}?" verb="Discard" run=${run} onClose=${onClose}>
      <p>What runs stays as it is. A staged value is lost.</p>
    <//>
  `;
}
