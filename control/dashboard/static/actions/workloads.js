// The dialogs that scale, restart and roll back a workload.
import { applicationOf, mayRelease } from "../client/applications.js";
import { restPath } from "../client/discovery.js";
import { useAsync, useLive } from "../client/hooks.js";
import { rest } from "../client/rest.js";
import { request } from "../client/socket.js";
import { Button } from "../ui/controls.js";
import { plural } from "../ui/format.js";
import { Notice, whenLoaded } from "../ui/states.js";
import { Age } from "../ui/text.js";
import { html, useState } from "../vendor/core.js";
import { Confirmation, Subject } from "./confirmation.js";
import { PartNotice } from "./parts.js";

/** @typedef {import("./confirmation.js").ActionProps} ActionProps */

/**
 * Return what selects a Deployment among its application's services, whose operations protect their
 * volumes, or null.
 * @param {any} object
 */
function asService(object) {
  const application = object.kind === "Deployment" ? applicationOf(object) : null;
  return application && mayRelease(application.namespace)
    ? { ...application, workload: object.metadata.name }
    : null;
}

/** Return the number in a field, or null. @param {string} text */
export const parseReplicas = (text) => (/^\d{1,9}$/.test(text) ? Number(text) : null);

/** @param {{text: string, onChange: (text: string) => void}} props */
export function ReplicasField({ text, onChange }) {
  const replicas = parseReplicas(text);
  return html`
    <div class="stepper">
      <label class="field">Replicas
        <input class="input" type="number" min="0" required autofocus value=${text} onInput=${(/** @type {any} */ event) => onChange(event.currentTarget.value)} />
      </label>
      <${Button} icon="minus" label="One fewer" disabled=${!replicas} onClick=${() => onChange(String(Number(replicas) - 1))} />
      <${Button} icon="plus" label="One more" disabled=${replicas === null} onClick=${() => onChange(String(Number(replicas) + 1))} />
    </div>
  `;
}

/** @param {ActionProps & {scalers?: ObjectHealth[]}} props */
export function ScaleDialog({ kind, target, object, scalers = [], onClose }) {
  const path = `${restPath(target)}/scale`;
  // A custom resource can keep its replicas in any field, which only the subresource knows.
  const scale = useAsync(path, async () => (kind.custom ? rest(path) : object)).data;
  const current = (kind.custom ? scale : object)?.spec?.replicas ?? 0;
  const [typed, setTyped] = useState(/** @type {string | null} */ (null));
  const text = typed ?? String(current);
  const replicas = parseReplicas(text);
  const service = asService(object);
  async function run() {
    const contentType = "application/merge-patch+json";
    if (service) await request({ action: { verb: "scale-services", ...service, replicas } });
    else await rest(path, { method: "PATCH", contentType, body: { spec: { replicas } } });
    return `${kind.kind} ${target.name} was scaled to ${plural(Number(replicas), "replica")}.`;
  }
  const stops = replicas === 0 && current > 0;
  return html`
    <${Confirmation} title="Scale ${target.name}" verb="Scale" danger=${stops} disabled=${replicas === null || replicas === current} run=${run} onClose=${onClose}>
      <p>You are scaling <${Subject} kind=${kind} target=${target} />, which has ${plural(current, "replica")}.</p>
      <${ReplicasField} text=${text} onChange=${setTyped} />
      ${stops && html`<${Notice}>This stops all of its pods.<//>`}
      ${scalers.map((scaler) => html`<${Notice}>The ${scaler.kind} ${scaler.name} may change this number again.<//>`)}
    <//>
  `;
}

/** @param {ActionProps} props */
export function RestartDialog({ kind, target, object, onClose }) {
  const service = asService(object);
  async function run() {
    await request({
      action: service ? { verb: "restart-services", ...service } : { verb: "restart", ...target },
    });
    return `${kind.kind} ${target.name} is restarting.`;
  }
  return html`
    <${Confirmation} danger title="Restart ${target.name}?" verb="Restart" run=${run} onClose=${onClose}>
      <p>This replaces all pods of <${Subject} kind=${kind} target=${target} />, following its update strategy.</p>
    <//>
  `;
}

/** @param {ActionProps} props */
export function UndoDialog({ kind, target, object, onClose }) {
  /** @type {import("../client/hooks.js").Loaded<{revisions: WorkloadRevision[]}>} */
  const loaded = useLive({ action: { verb: "revisions", ...target } });
  const revisions = loaded.data?.revisions.toReversed() ?? [];
  const [chosen, setChosen] = useState(0);
  const revision = chosen || revisions.find((item) => item.isPrevious)?.revision;
  async function run() {
    await request({ action: { verb: "undo", ...target, revision } });
    return `${kind.kind} ${target.name} was rolled back to revision ${revision}.`;
  }
  return html`
    <${Confirmation} danger title="Undo a rollout of ${target.name}" verb=${revision ? `Roll back to revision ${revision}` : "Roll back"}
      disabled=${!revision} run=${run} onClose=${onClose}>
      <p>This replaces the pods of <${Subject} kind=${kind} target=${target} /> with those of an earlier revision.</p>
      <${PartNotice} object=${object} task="undo" />
      ${whenLoaded(
        loaded,
        () => html`
        <div class="choices" role="radiogroup" aria-label="Revision">
          ${revisions.map((item) => html`<${RevisionChoice} key=${item.revision} item=${item} checked=${item.revision === revision} onChoose=${() => setChosen(item.revision)} />`)}
        </div>
        ${!revision && html`<${Notice} tone="info">There is no earlier revision${revisions.length > 1 && " that has not failed"}.<//>`}
      `,
      )}
    <//>
  `;
}

/** @param {{item: WorkloadRevision, checked: boolean, onChoose: () => void}} props */
function RevisionChoice({ item, checked, onChoose }) {
  const notes = [item.cause, item.outcome].filter(Boolean).join(" · ");
  return html`
    <label class="choice">
      <input type="radio" name="revision" checked=${checked} disabled=${item.current} onChange=${onChoose} />
      <span class="choice-text">
        <span class="row">
          <strong>Revision ${item.revision}</strong>
          ${item.current && html`<span class="badge info">Current</span>`}
          <span class="spacer" />
          <span class="muted"><${Age} time=${item.created} suffix=" ago" /></span>
        </span>
        <code class="muted">${[...new Set(item.images)].join(", ")}</code>
        ${notes && html`<span class="muted">${notes}</span>`}
      </span>
    </label>
  `;
}
