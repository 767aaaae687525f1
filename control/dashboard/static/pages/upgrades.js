// The latest upgrade, the machines with their releases and reboots, and the maintenance windows.
import { RebootDialog, UPGRADE_STEPS, UpgradeDialog, WindowDialog } from "../actions/machines.js";
import { MACHINES, UPGRADES, WINDOWS } from "../client/discovery.js";
import { useListing } from "../client/hooks.js";
import { isAdministrator, may } from "../client/rights.js";
import { KindCard, ObjectLink, conditionOf } from "../panels/kind-card.js";
import { href } from "../shell/router.js";
import { Button } from "../ui/controls.js";
import { useDialog } from "../ui/dialog.js";
import { dateAndTime, plural, sentence, unixTime } from "../ui/format.js";
import { Bar, Card, Facts, PageHeader } from "../ui/layout.js";
import { EmptyState, NoAccess, whenLoaded } from "../ui/states.js";
import { Age } from "../ui/text.js";
import { html } from "../vendor/core.js";

/** The tones of the phases in which an upgrade rests. @type {Record<string, string>} */
const TONES = {
  Upgraded: "good",
  Finished: "good",
  Failed: "bad",
  RolledBack: "warning",
  Abandoned: "neutral",
};

export function UpgradesPage() {
  const shown = [UPGRADES, MACHINES, WINDOWS].map((resource) => may("list", resource));
  const [hasUpgrades, hasMachines, hasWindows] = shown;
  return html`
    <${PageHeader} title="Upgrades" />
    ${hasUpgrades && html`<${LatestUpgrade} />`}
    ${hasMachines && html`<${Machines} />`}
    ${hasWindows && html`<${Windows} />`}
    ${shown.every((isShown) => isShown === false) && html`<${NoAccess}>You may not list upgrades, machines or maintenance windows.<//>`}
  `;
}

/** @param {string | undefined} message */
const note = (message) => message && html`<p class="muted cell-note">${sentence(message)}</p>`;

function LatestUpgrade() {
  const listing = useListing({ verb: "upgrade" });
  const [dialog, open] = useDialog(listing.reload);
  /** @param {{upgrade: any, steps: (keyof UPGRADE_STEPS)[]}} data */
  function content({ upgrade, steps }) {
    if (!upgrade)
      return html`
      <${EmptyState} icon="upgrades" title="No upgrade yet">
        Start one with <code>holdfast upgrade PACKAGE <span class="nowrap">--sha256 CHECKSUM</span></code>, and follow it here.
      <//>
    `;
    const { metadata, spec, status = {} } = upgrade;
    const { phase = "Staging", upgradedMachines = 0, totalMachines = 0 } = status;
    const tone = TONES[phase] ?? "info";
    const facts = [
      ["Upgraded", `${upgradedMachines} of ${plural(totalMachines, "machine")}`],
      ["Now at", status.currentMachines?.join(", ")],
      ["Skipped", spec.skippedMachines?.join(", ")],
      ["From", status.previousRelease],
      ["Started", html`<${Age} time=${unixTime(metadata.creationTimestamp)} suffix=" ago" />`],
      ["Backup", status.backupFile && html`<code>${status.backupFile}</code>`],
    ];
    return html`
      <div class="stack">
        <div class="toolbar"><h3>Release ${spec.release}</h3><span class="badge ${tone}">${phase}</span></div>
        ${status.message && html`<p>${sentence(status.message)}</p>`}
        <${Bar} value=${upgradedMachines} total=${totalMachines} tone=${tone} />
        <${Facts} facts=${facts} />
        ${isAdministrator() && steps.length > 0 && html`<div class="toolbar">${steps.map((step) => html`<${Button} onClick=${() => open(UpgradeDialog, { step, upgrade })}>${UPGRADE_STEPS[step].verb}<//>`)}</div>`}
      </div>
    `;
  }
  return html`<${Card} title="Latest upgrade" aside=${html`<a href=${href(["resources", UPGRADES])}>All upgrades</a>`}>${whenLoaded(listing, content)}<//>${dialog}`;
}

function Machines() {
  const listing = useListing({ verb: "machines" });
  const [dialog, open] = useDialog(listing.reload);
  /** @param {MachineRow} machine */
  function row(machine) {
    const { name, status, hasOpenReboot } = machine;
    const releases = new Set([status.controlRelease, status.nodeRelease].filter(Boolean));
    return [
      html`<${ObjectLink} resource=${MACHINES} metadata=${machine} detail=${[status.roles?.join(", "), status.osImage].filter(Boolean).join(" · ")} />`,
      html`<${MachineState} machine=${machine} />`,
      html`${[...releases].join(", ") || "Unknown"}${status.result?.phase !== "Succeeded" && note(status.result?.message)}`,
      html`<${RebootState} machine=${machine} />`,
      (status.managed || hasOpenReboot) &&
        may("patch", MACHINES, "", name) &&
        html`<${Button} onClick=${() => open(RebootDialog, { name, cancels: hasOpenReboot })}>${hasOpenReboot ? "Call off the reboot" : "Reboot"}<//>`,
    ];
  }
  return html`
    <${KindCard} title="Machines" resource=${MACHINES} loaded=${listing} titles=${["Name", "State", "Release", "Reboot", "Actions"]} row=${row}>
      <${EmptyState} icon="nodes" title="No machine has reported yet">A machine appears here soon after its programs start.<//>
    <//>
    ${dialog}
  `;
}

/** @param {{machine: MachineRow}} props */
function MachineState({ machine }) {
  const ready = conditionOf(machine, "Ready");
  const warnings = ["ClockSkewed", "DiskFilling"].map((type) => conditionOf(machine, type));
  return html`
    ${ready?.status === "True" ? html`<span class="badge good">Ready</span>` : html`<span class="badge bad">Not ready</span>${note(ready?.message)}`}
    ${warnings.map((condition) => condition?.status === "True" && note(condition.message))}
    ${machine.status.outdatedPrograms?.map(note)}
    ${ready?.status === "True" && !machine.status.managed && note("It is not installed under systemd, so the cluster cannot upgrade or reboot it.")}
  `;
}

/** @param {{machine: MachineRow}} props */
function RebootState({ machine }) {
  const { phase = "Pending", message } = machine.status.reboot ?? {};
  const required = conditionOf(machine, "RebootRequired");
  if (machine.hasOpenReboot || phase === "Failed")
    return html`<span class="badge ${phase === "Failed" ? "bad" : "info"}">${phase}</span>${note(message)}`;
  if (required?.status === "True")
    return html`<span class="badge warning">Required</span>${note(required.message)}`;
  return html`<span class="muted">Not needed</span>`;
}

function Windows() {
  const listing = useListing({ verb: "windows" });
  const [dialog, open] = useDialog(listing.reload);
  /** @param {{name: string, spec: any, isOpen: boolean, nextPeriod: number[] | null}} window */
  const row = ({ name, spec, isOpen, nextPeriod }) => [
    html`<${ObjectLink} resource=${WINDOWS} metadata=${{ name }} />`,
    `${spec.days?.join(", ") || "Every day"} at ${spec.start} ${spec.timeZone}, for ${spec.durationMinutes} minutes`,
    isOpen
      ? html`<span class="badge info">Open now</span>`
      : nextPeriod && `${dateAndTime(nextPeriod[0])}, your time`,
    may("patch", WINDOWS, "", name) &&
      html`<${Button} onClick=${() => open(WindowDialog, { name, spec })}>Change<//>`,
  ];
  return html`
    <${KindCard} title="Windows" resource=${WINDOWS} loaded=${listing} titles=${["Name", "Opens", "Next", "Actions"]} row=${row}>
      <${EmptyState} icon="clock" title="No maintenance window">
        Without one, no machine reboots by itself after a security update.
        ${may("create", WINDOWS) && html`<span class="suggested"><${Button} onClick=${() => open(WindowDialog)}>Set a window<//></span>`}
      <//>
    <//>
    ${dialog}
  `;
}
