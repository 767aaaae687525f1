// The data of deleted claims that can still be taken back.
import { useCall } from "../client/hooks.js";
import { CopyButton } from "../ui/controls.js";
import { dateAndTime } from "../ui/format.js";
import { Card } from "../ui/layout.js";
import { PlainTable } from "../ui/table.js";
import { Age } from "../ui/text.js";
import { html } from "../vendor/core.js";

const REFRESH_MS = 5000;
const SHOWN_MAX = 100;
const TITLES = ["Claim", "Size", "Node", "Deleted", "Kept until", "To take it back"];

/** It shows nothing unless there are any. @param {{namespace: string}} props */
export function DeletedVolumes({ namespace }) {
  /** @type {import("../client/hooks.js").Loaded<{volumes: DeletedVolume[]}>} */
  const loaded = useCall("DeletedVolumes/List", { namespace }, { refreshMs: REFRESH_MS });
  const volumes = loaded.data?.volumes ?? [];
  if (!volumes.length) return null;
  const note =
    volumes.length > SHOWN_MAX
      ? `The newest ${SHOWN_MAX} of ${volumes.length}`
      : "They go earlier if the disk fills";
  return html`
    <${Card} title="Deleted volumes" aside=${html`<span class="muted">${note}</span>`} flush>
      <${PlainTable} label="Deleted volumes" titles=${TITLES} rows=${volumes.slice(0, SHOWN_MAX).map(row)} />
    <//>
  `;
}

/** @param {DeletedVolume} volume */
function row({ name, node, state, namespace, claim, namespaceGone, deletedAt, expiresAt, size }) {
  const command = `holdfast volume adopt ${name} -n ${namespace}`;
  const isKept = state === "Deleted";
  return [
    html`<strong>${namespace}/${claim}</strong> ${namespaceGone && html`<span class="badge">Former namespace</span>`}`,
    size,
    node || "Replicated",
    html`<${Age} time=${deletedAt} suffix=" ago" />`,
    isKept ? dateAndTime(expiresAt) : html`<span class="badge warning">${state}</span>`,
    isKept
      ? html`<span class="row"><code class="wrapped">${command}</code><${CopyButton} text=${command} /></span>`
      : "–",
  ];
}
