// The buttons that change an object. Only those that the user may use are shown.
import { restPath } from "../client/discovery.js";
import { rest } from "../client/rest.js";
import { may } from "../client/rights.js";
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
  ["Backup", "The backup's data is deleted from its repository, unless that is read-only."],
  ["Node", "The node's pods are deleted without regard to disruption budgets. Drain it first."],
]);

/** @param {Omit<ActionProps, "onClose"> & {scalers?: ObjectHealth[]}} props */
export function ActionBar({ kind, target, object, scalers }) {
  const [opened, setOpened] = useState("");
  const { resource, namespace, name } = target;
  const mayPatch = may("patch", resource, namespace, name);
  const revisions = !kind.custom && REVISIONS.get(kind.kind);
  const isNode = resource === "nodes";
  const actions = [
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
      shown: !object.metadata.deletionTimestamp && may("delete", resource, namespace, name),
    },
  ].filter((action) => action.shown);
  const dialog = actions.find((action) => action.title === opened)?.dialog;
  return html`
    ${isNode && mayPatch && html`<${CordonButton} target=${target} isCordoned=${Boolean(object.spec?.unschedulable)} />`}
    ${actions.map(({ title, icon }) => html`<${Button} key=${title} icon=${icon} onClick=${() => setOpened(title)}>${title}<//>`)}
    ${dialog && html`<${dialog} kind=${kind} target=${target} object=${object} scalers=${scalers} onClose=${() => setOpened("")} />`}
  `;
}

/** @param {{target: Target, isCordoned: boolean}} props */
function CordonButton({ target, isCordoned }) {
  const toggle = () =>
    rest(restPath(target), {
      method: "PATCH",
      contentType: "application/merge-patch+json",
      body: { spec: { unschedulable: isCordoned ? null : true } },
    }).then(
      () => toast(`Node ${target.name} accepts ${isCordoned ? "new pods again" : "no new pods"}.`),
      (error) => toast(sentence(error.message), "bad"),
    );
  return html`<${Button} icon=${isCordoned ? "healthy" : "cordon"} onClick=${toggle}>${isCordoned ? "Uncordon" : "Cordon"}<//>`;
}

/** @param {ActionProps} props */
function DeleteDialog({ kind, target, object, onClose }) {
  // If the object is replaced while the dialog is open, its successor must not be deleted.
  const [uid] = useState(object.metadata.uid);
  const owner = object.metadata.ownerReferences?.find((/** @type {any} */ item) => item.controller);
  const loss = !kind.custom && LOSSES.get(kind.kind);
  async function run() {
    const body = { propagationPolicy: "Background", preconditions: { uid } };
    await rest(restPath(target), { method: "DELETE", body });
    return `${kind.kind} ${target.name} is being deleted.`;
  }
  return html`
    <${Confirmation} danger title="Delete ${target.name}?" verb="Delete" run=${run} onClose=${onClose}>
      <p>This deletes <${Subject} kind=${kind} target=${target} />${object.spec?.template || object.spec?.jobTemplate ? ", and its pods" : ""}. You cannot undo it.</p>
      <${PartNotice} object=${object} task="remove" />
      ${loss && html`<${Notice}>${loss}<//>`}
      ${owner && html`<${Notice} tone="info">It belongs to the ${owner.kind} ${owner.name}, which may replace it.<//>`}
    <//>
  `;
}
