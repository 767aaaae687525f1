// The machines of a site or a Compose project, and what the loss of each would do.
import { flagsOf } from "../actions/applications.js";
import { useLive } from "../client/hooks.js";
import { Card } from "../ui/layout.js";
import { PlainTable } from "../ui/table.js";
import { html } from "../vendor/core.js";

/** The leader simulates the loss of each machine. */
const REFRESH_MS = 30_000;

/** @param {{target: Target, revision: string}} props It is read again when `revision` changes. */
export function Machines({ target, revision }) {
  const identity = `machines/${target.namespace}/${target.resource}/${target.name}`;
  /** @type {import("../client/hooks.js").Loaded<ApplicationMachinesReply>} */
  const { data, error } = useLive(
    { action: { verb: "application-machines", ...target, revision } },
    { identity, refreshMs: REFRESH_MS },
  );
  if (error)
    return html`<${Card} title="Machines"><p class="muted wrapped">They are unknown: ${error.message}</p><//>`;
  if (!data?.machines.length) return null;
  const { machines, omitted, hasOthers, replicatedVolumes, notes } = data;
  const listed = (/** @type {string[]} */ names) =>
    html`<span class="wrapped">${names.join(", ") || "None"}</span>`;
  const rows = machines.map(({ name, services, volumes, loss }) => [
    html`<strong class="nowrap">${name}</strong>`,
    listed(services),
    listed(volumes),
    html`<span class="wrapped">${loss}</span>`,
  ]);
  const remarks = [
    omitted > 0 && `${omitted} more machines are not shown.`,
    hasOthers && "Nothing happens if any other machine is lost.",
    replicatedVolumes.length > 0 && `The storage pool has ${replicatedVolumes.join(", ")}.`,
    ...notes,
    !notes.length &&
      machines.some(({ isFatal }) => isFatal) &&
      `To survive the loss of any machine: holdfast app replicate ${flagsOf(target)}`,
  ];
  return html`
    <${Card} title="Machines" flush>
      <${PlainTable} label="Machines" titles=${["Machine", "Services", "Volumes", "If it is lost"]} rows=${rows} />
      ${remarks.filter(Boolean).map((text) => html`<p class="card-note wrapped">${text}</p>`)}
    <//>
  `;
}
