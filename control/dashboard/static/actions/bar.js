// The buttons that change an object. Only those that the user may use are shown.
import { BACKUPS, restPath } from "../client/discovery.js";
import { useAsync } from "../client/hooks.js";
import { rest } from "../client/rest.js";
import { may } from "../client/rights.js";
import { request } from "../client/socket.js";
import { Button } from "../ui/controls.js";
import { sentence } from "../ui/format.js";
import { Notice } from "../ui/states.js";
import { toast } from "../ui/toasts.js";
import { html, useState } from "../vendor/core.js";
import { Confirmation, Subject } from "./confirmation.js";
import { DrainDialog } from "./drain.js";
import { PartNotice } from "./parts.js";
import { RestartDialog, ScaleDialog, UndoDialog } from "./workloads.js";

/** @typedef {import("./confirmation.js").ActionProps} ActionProps */

/** For each kind that has rollouts, the resource that stores its revisions. */
const REVISIONS = new Map([
  ["Deployment", "replicasets.apps"],
  ["StatefulSet", "controllerrevisions.apps"],
  ["DaemonSet", "controllerrevisions.apps"],
]);
/** The statuses of a request that would fail again. */
const REFUSALS = [400, 403, 405, 409, 422];
/** What else is lost when an object of a built-in kind is deleted. */
const LOSSES = new Map([
  [
    "Namespace",
    "Everything in the namespace is deleted with it. An administrator can take its built-in volumes back for 7 days, unless the disk fills.",
  ],
  ["CustomResourceDefinition", "All objects of this kind are deleted with it."],
  [
    "PersistentVolumeClaim",
    "A built-in volume stays for 7 days below the list of claims, unless the disk fills. Another driver's is erased, unless its reclaim policy is Retain.",
  ],
  ["Backup", "The backup's data is deleted from its repository."],
  ["Node", "The node's pods are deleted without regard to disruption budgets. Drain it first."],
]);

/** @param {Omit<ActionProps, "onClose"> & {scalers?: ObjectHealth[]}} props */
export function ActionBar({ kind, target, object, scalers }) {
  const [opened, setOpened] = useState("");
  const { resource, namespace, name } = target;
  const mayPatch = may("patch", resource, namespace, name);
  const revisions = !kind.custom && REVISIONS.get(kind.kind);
  const isNode = resource === "nodes";
  const isCordoned = isNode && Boolean(object.spec?.unschedulable);
  const actions = [
    {
      title: "Cordon",
      icon: "cordon",
      dialog: CordonDialog,
      shown: isNode && mayPatch && !isCordoned,
    },
    {
      title: "Scale",
      icon: "scale",
      dialog: ScaleDialog,
      shown:
        kind.subresources.includes("scale") && may("patch", `${resource}/scale`, namespace, name),
    },
    { title: "Restart", icon: "restart", dialog: RestartDialog, shown: revisions && mayPatch },
    {
      title: "Undo",
      icon: "undo",
      dialog: UndoDialog,
      shown: revisions && mayPatch && may("list", revisions, namespace),
    },
    {
      title: "Drain",
      icon: "drain",
      dialog: DrainDialog,
      shown: isNode && mayPatch && may("list", "pods") && may("create", "pods/eviction"),
    },
    {
      title: "Delete",
      icon: "delete",
      dialog: DeleteDialog,
      shown:
        !object.metadata.deletionTimestamp &&
        may("delete", resource, namespace, name) &&
        (resource !== BACKUPS || mayPatch),
    },
  ];
  // A dialog stays until it is closed, even if its own action has taken its button away.
  const dialog = actions.find((action) => action.title === opened)?.dialog;
  return html`
    ${isCordoned && mayPatch && html`<${UncordonButton} target=${target} />`}
    ${actions.map(({ title, icon, shown }) => shown && html`<${Button} key=${title} icon=${icon} onClick=${(/** @type {MouseEvent} */ { detail }) => detail < 2 && setOpened(title)}>${title}<//>`)}
    ${dialog && html`<${dialog} kind=${kind} target=${target} object=${object} scalers=${scalers} onClose=${() => setOpened("")} />`}
  `;
}

/** @param {Target} target @param {true | null} unschedulable */
const setUnschedulable = (target, unschedulable) =>
  rest(restPath(target), {
    method: "PATCH",
    contentType: "application/merge-patch+json",
    body: { spec: { unschedulable } },
  });

/** Its button takes the place of "Uncordon", so it must ask. @param {ActionProps} props */
function CordonDialog({ target, onClose }) {
  async function run() {
    await setUnschedulable(target, true);
    return `Node ${target.name} accepts no new pods.`;
  }
  return html`
    <${Confirmation} title="Cordon ${target.name}?" verb="Cordon" run=${run} onClose=${onClose}>
      <p>The node <strong>${target.name}</strong> gets no new pods until you uncordon it. Its present pods keep running.</p>
    <//>
  `;
}

/** @param {{target: Target}} props */
function UncordonButton({ target }) {
  const uncordon = () =>
    setUnschedulable(target, null).then(
      () => toast(`Node ${target.name} accepts new pods again.`),
      (error) => toast(sentence(error.message), "bad"),
    );
  return html`<${Button} icon="healthy" onClick=${uncordon}>Uncordon<//>`;
}

/** @param {Target} target @param {string} uid @param {boolean} dryRun */
function deleteObject(target, uid, dryRun) {
  if (target.resource === BACKUPS)
    return request({ action: { verb: "delete-backup", name: target.name, uid, dryRun } });
  const body = {
    propagationPolicy: "Background",
    preconditions: { uid },
    dryRun: dryRun ? ["All"] : [],
  };
  return rest(restPath(target), { method: "DELETE", body });
}

/** A dry run finds what the cluster would refuse before the user confirms. @param {ActionProps} props */
function DeleteDialog({ kind, target, object, onClose }) {
  // If the object is replaced while the dialog is open, its successor must not be deleted.
  const [uid] = useState(object.metadata.uid);
  const { error } = useAsync(uid, () => deleteObject(target, uid, true));
  const owner = object.metadata.ownerReferences?.find((/** @type {any} */ item) => item.controller);
  const loss = !kind.custom && LOSSES.get(kind.kind);
  async function run() {
    await deleteObject(target, uid, false);
    return `${kind.kind} ${target.name} is being deleted.`;
  }
  const isRefused = error && REFUSALS.includes(error.code);
  return html`
    <${Confirmation} danger title=${isRefused ? `${target.name} cannot be deleted` : `Delete ${target.name}?`} verb="Delete" disabled=${isRefused} run=${run} onClose=${onClose}>
      ${
        isRefused
          ? html`<${Notice} tone="bad">${sentence(error.message)}<//>`
          : html`
          <p>This deletes <${Subject} kind=${kind} target=${target} />${object.spec?.template || object.spec?.jobTemplate ? ", and its pods" : ""}. You cannot undo it.</p>
          <${PartNotice} object=${object} task="remove" />
          ${loss && html`<${Notice}>${loss}<//>`}
          ${owner && html`<${Notice} tone="info">It belongs to the ${owner.kind} ${owner.name}, which may replace it.<//>`}
        `
      }
    <//>
  `;
}
