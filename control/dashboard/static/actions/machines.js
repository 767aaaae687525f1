// The dialogs of the page of upgrades.
import { MACHINES, restPath } from "../client/discovery.js";
import { rest } from "../client/rest.js";
import { request } from "../client/socket.js";
import { Field, useForm } from "../ui/form.js";
import { html } from "../vendor/core.js";
import { Confirmation } from "./confirmation.js";

const DAYS = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
export const UPGRADE_STEPS = {
  Resume: {
    verb: "Resume",
    effect: "The step that failed is tried again.",
    result: "The upgrade goes on.",
  },
  RollBack: {
    verb: "Roll back",
    effect: "The machines return to the release that they ran before. Pods keep running.",
    result: "The rollback has begun.",
  },
  Finish: {
    verb: "Finish",
    effect:
      "The cluster starts to write the new release's data format. After that, you cannot roll back.",
    result: "The upgrade is finished.",
  },
};

/** @param {{step: keyof UPGRADE_STEPS, upgrade: any, onClose: () => void}} props */
export function UpgradeDialog({ step, upgrade: { metadata, spec }, onClose }) {
  const { verb, effect, result } = UPGRADE_STEPS[step];
  async function run() {
    await request({ action: { verb: "upgrade-step", name: metadata.name, step } });
    return result;
  }
  return html`<${Confirmation} title="${verb} the upgrade to ${spec.release}?" verb=${verb} danger=${step !== "Resume"} run=${run} onClose=${onClose}><p>${effect}</p><//>`;
}

/** @param {{name: string, cancels: boolean, onClose: () => void}} props */
export function RebootDialog({ name, cancels, onClose }) {
  async function run() {
    // A merge would keep the options of an earlier reboot.
    const reboot = cancels ? null : { id: crypto.randomUUID(), inWindow: null, force: null };
    const options = {
      method: "PATCH",
      contentType: "application/merge-patch+json",
      body: { spec: { reboot } },
    };
    await rest(restPath({ resource: MACHINES, namespace: "", name }), options);
    return `The reboot of ${name} was ${cancels ? "called off" : "requested"}.`;
  }
  const [title, verb, effect] = cancels
    ? [
        `Call off the reboot of ${name}?`,
        "Call off",
        "A machine that is already going down still reboots.",
      ]
    : [
        `Reboot ${name}?`,
        "Reboot",
        "It is drained and reboots as soon as the cluster can spare it, even outside a window. Pods that cannot move are down until it is back.",
      ];
  return html`<${Confirmation} title=${title} verb=${verb} danger=${!cancels} run=${run} onClose=${onClose}><p>${effect}</p><//>`;
}

/** Without a spec, it creates the window. @param {{name?: string, spec?: any, onClose: () => void}} props */
export function WindowDialog({ name = "default", spec, onClose }) {
  const days = spec ? (spec.days ?? []).join(" ") : "Sun";
  const { field, values, submit } = useForm({
    "spec.days": days,
    "spec.start": spec?.start ?? "03:00",
    "spec.durationMinutes": String(spec?.durationMinutes ?? 120),
    "spec.timeZone": spec?.timeZone ?? Intl.DateTimeFormat().resolvedOptions().timeZone,
  });
  const choices = new Set(["", DAYS.slice(0, 5).join(" "), DAYS.slice(5).join(" "), ...DAYS, days]);
  async function run() {
    const minutes = Math.round(Number(values["spec.durationMinutes"]));
    await submit("save-window", { name, shown: spec, "spec.durationMinutes": minutes });
    return "The maintenance window was saved.";
  }
  return html`
    <${Confirmation} title="Maintenance window" verb="Save" run=${run} onClose=${onClose}>
      <p>While it is open, the machines that need a reboot are drained and reboot, one at a time.</p>
      <${Field} label="Days" ...${field("spec.days")} options=${[...choices].map((text) => [text, text || "Every day"])} />
      <div class="field-pair">
        <${Field} label="Start" ...${field("spec.start")} type="time" />
        <${Field} label="Minutes" ...${field("spec.durationMinutes")} inputmode="numeric" />
      </div>
      <${Field} label="Time zone" ...${field("spec.timeZone")} />
    <//>
  `;
}
