// The dialogs that restart, stop, start and scale an application's services, and switch its
// maintenance page. None of these is a release.
import { request } from "../client/socket.js";
import { Field, useForm } from "../ui/form.js";
import { plural } from "../ui/format.js";
import { Notice } from "../ui/states.js";
import { html, useState } from "../vendor/core.js";
import { Confirmation } from "./confirmation.js";
import { ReplicasField, parseReplicas } from "./workloads.js";

/** @typedef {import("./applications.js").TaskProps} TaskProps */

const VERBS = {
  Restart: {
    effect:
      "New pods replace the present ones, as in a release. A service that is the only writer of a volume is down in between. One that keeps serving loses the files outside its volumes.",
    result: "is restarting",
  },
  Stop: {
    effect:
      "The pods end, and a scheduled task no longer runs. Volumes stay. What is stopped stays so, also after a deploy, until you start it.",
    result: "is stopping",
  },
  Start: {
    effect: "What was stopped gets its pods back, together with the services that it depends on.",
    result: "is starting",
  },
};

/** Without a service, it acts on all. @param {TaskProps & {verb: keyof VERBS, service?: ApplicationService}} props */
export function LifecycleDialog({ target, verb, service, onClose }) {
  const services = service?.names ?? [];
  const subject = services.join(" and ") || target.name;
  async function run() {
    await request({ action: { verb: `${verb.toLowerCase()}-services`, ...target, services } });
    return `${subject} ${VERBS[verb].result}.`;
  }
  return html`
    <${Confirmation} title="${verb} ${service ? "" : "all services of "}${subject}?" verb=${verb} danger=${verb !== "Start"} run=${run} onClose=${onClose}>
      <p>${VERBS[verb].effect}</p>
    <//>
  `;
}

/** @param {TaskProps & {service: ApplicationService}} props */
export function ScaleServiceDialog({
  target,
  service: { names: services, replicas: current },
  onClose,
}) {
  const [text, setText] = useState(String(current));
  const [subject, replicas] = [services.join(" and "), parseReplicas(text)];
  async function run() {
    await request({ action: { verb: "scale-services", ...target, services, replicas } });
    return `${subject} was scaled to ${plural(Number(replicas), "pod")}.`;
  }
  return html`
    <${Confirmation} title="Scale ${subject}" verb="Scale" disabled=${replicas === null || replicas === current} run=${run} onClose=${onClose}>
      <${ReplicasField} text=${text} onChange=${setText} />
      ${replicas === 0 && current > 0 && html`<${Notice}>This stops all of its pods.<//>`}
    <//>
  `;
}

/** @param {TaskProps} props */
export function BeginMaintenanceDialog({ target, summary, onClose }) {
  const names = [...new Set(summary.maintenance.map(({ service }) => service))];
  const { values, field, submit } = useForm({ allowed: "", service: "" });
  async function run() {
    await submit("maintenance", {
      ...target,
      isOn: true,
      services: [values.service].filter(Boolean),
    });
    return "Maintenance has begun.";
  }
  return html`
    <${Confirmation} danger title="Put ${target.name} into maintenance?" verb="Begin maintenance" run=${run} onClose=${onClose}>
      <p>Visitors get a maintenance page with the status 503, until you end it. The services keep running.</p>
      ${names.length > 1 && html`<${Field} label="For" ...${field("service")} options=${[["", "All hosts"], ...names.map((name) => [name, `The hosts of ${name}`])]} />`}
      <${Field} label="Addresses that are served as usual" ...${field("allowed")} placeholder="192.0.2.7 198.51.100.0/24"
        hint="Optional. Separate them with spaces." />
    <//>
  `;
}

/** @param {TaskProps} props */
export function EndMaintenanceDialog({ target, onClose }) {
  async function run() {
    await request({ action: { verb: "maintenance", ...target, isOn: false } });
    return "Maintenance has ended.";
  }
  return html`
    <${Confirmation} title="End the maintenance of ${target.name}?" verb="End" run=${run} onClose=${onClose}>
      <p>All visitors reach the application again.</p>
    <//>
  `;
}
