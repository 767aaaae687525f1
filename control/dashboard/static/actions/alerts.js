// The dialogs of the page of alerts. The audience is a team's namespace, or "" for the cluster.
import { alertResources, restPath } from "../client/discovery.js";
import { rest } from "../client/rest.js";
import { request } from "../client/socket.js";
import { Field, useForm } from "../ui/form.js";
import { html } from "../vendor/core.js";
import { Confirmation } from "./confirmation.js";

const HOURS = [
  ["1", "1 hour"],
  ["8", "8 hours"],
  ["24", "1 day"],
  ["168", "1 week"],
];
const INTERVALS = [
  ["60", "Every minute"],
  ["300", "Every 5 minutes"],
];
const RECEIVER_ACTIONS = {
  Test: {
    action: "test-receiver",
    effect: "The cluster sends it a test now.",
    result: "accepted the test",
  },
  Resume: {
    action: "resume-receiver",
    effect: "It was restored from another cluster or namespace, which may still be using it.",
    result: "was resumed",
  },
  Remove: {
    action: "remove-receiver",
    effect: "Nothing more is sent to it. To add it again, you need its URL.",
    result: "was removed",
  },
};

/** @typedef {{audience: string, onClose: () => void}} AlertDialogProps */

/** @param {AlertDialogProps & {heartbeat: boolean}} props */
export function AddReceiverDialog({ audience, heartbeat, onClose }) {
  const { field, values, submit } = useForm({
    url: "",
    name: "",
    interval: heartbeat ? "60" : "0",
  });
  async function run() {
    const { name } = await submit("add-receiver", {
      namespace: audience,
      heartbeatSeconds: Number(values.interval),
    });
    return `The receiver ${name} was added.`;
  }
  const hint = heartbeat
    ? "The address to call, from a service such as Healthchecks or Uptime Kuma."
    : "A webhook's https:// address, or an Apprise URL such as ntfys://HOST/TOPIC or mailtos://USER:PASSWORD@DOMAIN.";
  return html`
    <${Confirmation} title=${heartbeat ? "Add a heartbeat" : "Add a receiver"} verb="Test and add" run=${run} onClose=${onClose}>
      <${Field} label="URL" ...${field("url")} autofocus inputmode="url" hint=${hint} />
      <${Field} label="Name" ...${field("name")} hint="Optional. A receiver with the same name is replaced." />
      ${heartbeat && html`<${Field} label="Interval" ...${field("interval")} options=${INTERVALS} />`}
      <p class="muted">The URL is kept in a Secret, and only if it accepts a test.</p>
    <//>
  `;
}

/** @param {AlertDialogProps & {verb: keyof RECEIVER_ACTIONS, name: string}} props */
export function ReceiverDialog({ audience, verb, name, onClose }) {
  const { action, effect, result } = RECEIVER_ACTIONS[verb];
  async function run() {
    await request({ action: { verb: action, namespace: audience, name } });
    return `The receiver ${name} ${result}.`;
  }
  return html`<${Confirmation} title="${verb} ${name}?" verb=${verb} danger=${verb === "Remove"} run=${run} onClose=${onClose}><p>${effect}</p><//>`;
}

/** Without an object, it silences all alerts. @param {AlertDialogProps & {object?: Target}} props */
export function SilenceDialog({ audience, object, onClose }) {
  const { field, values, submit } = useForm({ hours: "1", comment: "" });
  async function run() {
    await submit("silence", { namespace: audience, object, hours: Number(values.hours) });
    return "The silence has begun.";
  }
  return html`
    <${Confirmation} title="Silence ${object?.name ?? "all alerts"}" verb="Silence" run=${run} onClose=${onClose}>
      <p>No new alert${object && " about it"} is sent to ${audience ? `the team of ${audience}` : object?.namespace ? "the administrators or its team" : "the administrators"} during this time.</p>
      <${Field} label="Duration" ...${field("hours")} options=${HOURS} />
      <${Field} label="Comment" ...${field("comment")} autocapitalize="sentences" maxlength="120" />
    <//>
  `;
}

/** @param {AlertDialogProps & {name: string}} props */
export function EndSilenceDialog({ audience, name, onClose }) {
  async function run() {
    const resource = alertResources(audience).silences;
    await rest(restPath({ resource, namespace: audience, name }), { method: "DELETE" });
    return "The silence has ended.";
  }
  return html`<${Confirmation} title="End this silence?" verb="End" run=${run} onClose=${onClose}><p>The alerts that it held back are sent if they still fire.</p><//>`;
}
