// The dialogs for the tasks of `holdfast app`. Those that change the application make a release.
import { useLive } from "../client/hooks.js";
import { may } from "../client/rights.js";
import { request } from "../client/socket.js";
import { Snippet } from "../panels/diagnosis.js";
import { href, navigate, objectHref, route } from "../shell/router.js";
import { Field, useForm } from "../ui/form.js";
import { Notice } from "../ui/states.js";
import { Age } from "../ui/text.js";
import { html, signal, useState } from "../vendor/core.js";
import { Confirmation } from "./confirmation.js";

/** @typedef {{target: Target, summary: ApplicationReply, onClose: () => void}} TaskProps */

export const ENVIRONMENT_HINT =
  "One NAME=value on each line, as in an env file. Put a value with $ or # in single quotes.";

/** The values of `ReleaseUndo.variables`. */
const CHANGED_VARIABLES = [
  ["", "Keep those that were set on purpose"],
  ["Keep", "Keep those, and all passwords"],
  ["Restore", "Restore all earlier values"],
];

/** The warnings about the last release that this page made, and the application's path. */
const lastWarnings = signal({ path: "", warnings: /** @type {string[]} */ ([]) });

/** @param {Target} target */
const pathOf = ({ resource, namespace, name }) => `${resource}/${namespace}/${name}`;

/** @param {Target} target */
export const warningsOf = (target) =>
  lastWarnings.value.path === pathOf(target) ? lastWarnings.value.warnings : [];

/**
 * Keep a new release's warnings for the application's page, and return a sentence about it.
 * @param {Target} target
 * @param {ReleaseStarted} reply
 */
export function released(target, { isStaged, isChanged, release, warnings }) {
  lastWarnings.value = { path: pathOf(target), warnings };
  if (isStaged) return "The change is staged.";
  if (!isChanged) return "Nothing needs to change.";
  return release
    ? `Release ${release} has started.`
    : "The release starts when its images have been pulled.";
}

/** Return the flags that select an application in `holdfast app`. @param {Target} target */
export const flagsOf = ({ name, namespace }) => `-a ${name} -n ${namespace}`;

/** @param {{checked: boolean, onChange: (checked: boolean) => void, children: Markup}} props */
export function Checkbox({ checked, onChange, children }) {
  return html`
    <div class="choices">
      <label class="choice">
        <input type="checkbox" checked=${checked} onChange=${() => onChange(!checked)} />
        <span class="choice-text">${children}</span>
      </label>
    </div>
  `;
}

/** @param {TaskProps & {history: ReleasesReply, number?: number}} props */
export function UndoReleaseDialog({ target, summary, history, number, onClose }) {
  // The choice must not follow the list, or another user's release would change it unnoticed.
  const [chosen, setChosen] = useState(number ?? history.previous);
  const [allowDetach, setAllowDetach] = useState(false);
  const [allowHostRemoval, setAllowHostRemoval] = useState(false);
  const [variables, setVariables] = useState("");
  const choices = history.releases.filter((item) => item.isCurrent || item.hasServed);
  const hasVolumes = summary.volumes.length > 0;
  const run = async () =>
    released(
      target,
      await request({
        action: {
          verb: "undo-release",
          ...target,
          number: chosen,
          allowDetach,
          allowHostRemoval,
          variables,
        },
      }),
    );
  return html`
    <${Confirmation} danger title="Undo a release of ${target.name}" verb=${chosen ? `Return to release ${chosen}` : "Undo"}
      disabled=${chosen === null} run=${run} onClose=${onClose}>
      <p>All services return to the images and configuration of an earlier release. No release command runs, and no data changes.</p>
      <div class="choices" role="radiogroup" aria-label="Release">
        ${choices.map(
          (item) => html`
          <label key=${item.number} class="choice">
            <input type="radio" name="release" checked=${item.number === chosen} disabled=${item.isCurrent} onChange=${() => setChosen(item.number)} />
            <span class="choice-text">
              <span class="row">
                <strong>Release ${item.number}</strong>
                ${item.isCurrent && html`<span class="badge info">Current</span>`}
                ${item.undoneBy > 0 && html`<span class="badge">Undone by release ${item.undoneBy}</span>`}
                <span class="spacer" />
                <span class="muted"><${Age} time=${item.created} suffix=" ago" /></span>
              </span>
              <span class="muted">${[item.description, item.commit, item.author].filter(Boolean).join(" · ")}</span>
            </span>
          </label>
        `,
        )}
      </div>
      ${chosen === null && html`<${Notice} tone="info">${choices.some(({ isCurrent }) => !isCurrent) ? "The last release was an undo. Choose the release to return to." : "There is no earlier release."}<//>`}
      ${
        chosen !== null &&
        html`<${Field} label="Variables that have changed since" value=${variables} onChange=${setVariables} options=${CHANGED_VARIABLES}
          hint="A database may no longer accept an earlier password. This is the choice of --variables." />`
      }
      ${
        summary.hosts.length > 0 &&
        chosen !== null &&
        html`
        <${Checkbox} checked=${allowHostRemoval} onChange=${setAllowHostRemoval}>
          Stop serving the hosts that were added since.<code class="muted">--allow-host-removal</code>
        <//>
      `
      }
      ${
        hasVolumes &&
        chosen !== null &&
        html`
        <${Checkbox} checked=${allowDetach} onChange=${setAllowDetach}>
          Detach volumes that the release did not have. Their data is kept.<code class="muted">--allow-detach</code>
        <//>
        <p>To also return the data to the backup from before a release command, run this instead:</p>
        <${Snippet} text="holdfast app undo --restore-data ${flagsOf(target)}" />
      `
      }
    <//>
  `;
}

/** @type {Record<string, string>} */
const ISSUER_HINTS = {
  "": "Requests and answers are not encrypted.",
  letsencrypt:
    "The host must be reachable from the internet on port 80. You accept the terms of Let's Encrypt.",
  "letsencrypt-staging":
    "For tests: browsers do not trust it. You accept the terms of Let's Encrypt.",
  "cluster-ca": "For internal names. Clients must trust the cluster's own issuer.",
};

/** @param {{namespace: string, field: ReturnType<ReturnType<typeof useForm>["field"]>}} props */
export function IssuerField({ namespace, field }) {
  const offered = useLive({ action: { verb: "issuers", namespace } }).data?.issuers ?? [];
  const issuers = [...new Set([...offered, field.value])].filter(Boolean);
  return html`
    <${Field} label="HTTPS" ...${field} hint=${ISSUER_HINTS[field.value]}
      options=${[...issuers.map((name) => [name, `Certificate from ${name}`]), ["", "Off"]]} />
  `;
}

/** @param {TaskProps & {history: ReleasesReply}} props */
export function EditSiteDialog({ target, history, onClose }) {
  const [shown] = useState(history.site ?? {});
  const { values, field, submit } = useForm(shown);
  /** What the user has not changed is left out, because another release may have. @param {string} name */
  const changed = (name) => (values[name] === shown[name] ? undefined : values[name]);
  async function run() {
    const [image, issuer, port] = ["image", "issuer", "port"].map(changed);
    const settings = { image, issuer, port: port === undefined ? port : Number(port) };
    return released(target, await submit("edit-site", { ...target, ...settings }));
  }
  return html`
    <${Confirmation} title="Edit ${target.name}" verb="Release" run=${run} onClose=${onClose}>
      <${Field} label="Image" ...${field("image")} autofocus inputmode="url" />
      <${Field} label="Port" ...${field("port")} inputmode="numeric" hint="Where the container serves HTTP." />
      <${IssuerField} namespace=${target.namespace} field=${field("issuer")} />
      <p>This deploys the site again, with its variables, hosts and volumes. A release command runs again.</p>
    <//>
  `;
}

/** @param {TaskProps} props */
export function AddHostDialog({ target, summary, onClose }) {
  const services = summary.services
    .map(({ name }) => name)
    .filter((name) => summary.hosts.some(({ ingress }) => ingress === name));
  const { field, submit } = useForm({ host: "", service: services[0] ?? "" });
  const [redirect, setRedirect] = useState(false);
  const run = async () => released(target, await submit("add-host", { ...target, redirect }));
  return html`
    <${Confirmation} title="Add a host to ${target.name}" verb="Add" run=${run} onClose=${onClose}>
      <${Field} label="Host name" ...${field("host")} autofocus inputmode="url" placeholder="www.shop.example.com"
        hint="Point it at the same address in DNS. With HTTPS, it is added to the certificate." />
      ${services.length > 1 && html`<${Field} label="Service" ...${field("service")} options=${services.map((name) => [name, name])} />`}
      <${Checkbox} checked=${redirect} onChange=${setRedirect}>Redirect it to the main host<//>
    <//>
  `;
}

/** @param {TaskProps & {host: string}} props */
export function RemoveHostDialog({ target, host, onClose }) {
  const run = async () =>
    released(target, await request({ action: { verb: "remove-host", ...target, host } }));
  return html`
    <${Confirmation} danger title="Remove ${host}?" verb="Remove" run=${run} onClose=${onClose}>
      <p>Requests for <strong>${host}</strong> no longer reach ${target.name}.</p>
    <//>
  `;
}

/** @param {TaskProps & {service: string}} props */
export function RunTaskDialog({ target, service, onClose }) {
  async function run() {
    const { job } = await request({ action: { verb: "run-task", ...target, service } });
    navigate(objectHref(target, { job }));
    return `The task ${service} has started.`;
  }
  return html`
    <${Confirmation} title="Run ${service} now?" verb="Run now" run=${run} onClose=${onClose}>
      <p>This starts the scheduled task once. Its schedule stays as it is.</p>
    <//>
  `;
}

/** @param {TaskProps} props */
export function RunDialog({ target, summary: { services, mainServices }, onClose }) {
  const main = services.filter(({ name }) => mainServices.includes(name));
  const preferred = main.find(({ role }) => role === "Web") ?? main[0] ?? services[0];
  const { values, field, submit } = useForm({ command: "", service: preferred?.name ?? "" });
  const isShell = !values.command.trim();
  async function run() {
    const { job } = await submit("run", target);
    navigate(objectHref(target, { job }));
    return "A new pod is starting.";
  }
  return html`
    <${Confirmation} title="Run in a new pod" verb=${isShell ? "Open a shell" : "Run"} run=${run} onClose=${onClose}
      disabled=${isShell && !may("create", "pods/attach", target.namespace)}>
      <p>The pod has the service's image, variables and volumes, and gets no requests. It is ended after one hour.</p>
      <${Field} label="Command" ...${field("command")} autofocus placeholder="python manage.py check"
        hint="Leave it empty for a shell. A command gets no input. A shell runs it if it has && or a pipe; otherwise $VARIABLES need sh -c '…'." />
      ${services.length > 1 && html`<${Field} label="Service" ...${field("service")} options=${services.map(({ name }) => [name, name])} />`}
    <//>
  `;
}

/** @param {TaskProps} props */
export function RemoveApplicationDialog({ target, summary, onClose }) {
  const { values, field, submit } = useForm({ confirmation: "" });
  const [deleteData, setDeleteData] = useState(false);
  const [isRemoving, setRemoving] = useState(false);
  const [volumes] = useState(summary.volumes.map(({ name }) => name).join(", "));
  async function run() {
    setRemoving(true);
    const { kept } = await submit("remove-application", { ...target, deleteData }).finally(() =>
      setRemoving(false),
    );
    if (route.value.path.slice(1).join("/") === pathOf(target)) navigate(href(["applications"]));
    const rest = kept.length
      ? ` Its variables and these volumes were kept: ${kept.join(", ")}.`
      : "";
    return `${target.name} was removed.${rest}`;
  }
  return html`
    <${Confirmation} danger title="Remove ${target.name}?" verb=${deleteData ? "Remove with all data" : "Remove"}
      disabled=${values.confirmation.trim() !== target.name} run=${run} onClose=${onClose}>
      <p>This deletes all services of <strong>${target.name}</strong> in <strong>${target.namespace}</strong>, with their hosts, certificates, releases and built images. You cannot undo it.</p>
      <${Checkbox} checked=${deleteData} onChange=${setDeleteData}>Also delete the volumes and the variables${volumes && html`<code class="muted">${volumes}</code>`}<//>
      ${deleteData ? html`<${Notice}>Built-in volumes stay for 7 days below the list of claims, unless the disk fills. The stored variables come back with them. Only a backup can bring other data back.<//>` : html`<p class="muted">The volumes and the variables are kept, and the next deploy uses them.</p>`}
      <${Field} label="Type ${target.name} to confirm" ...${field("confirmation")} />
      ${isRemoving && html`<p role="status">Waiting for the pods to stop. Keep this page open until it ends.</p>`}
    <//>
  `;
}
