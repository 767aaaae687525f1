// The pool of replicated volumes: its problems, space, monitors and disks.
import { STORAGE_POOLS } from "../client/discovery.js";
import { useLive } from "../client/hooks.js";
import { DiagnosisCard } from "../panels/diagnosis.js";
import { objectHref } from "../shell/router.js";
import { bytes, sentence, unixTime } from "../ui/format.js";
import { Bar, Card, Facts, PageHeader } from "../ui/layout.js";
import { EmptyState, whenLoaded } from "../ui/states.js";
import { PlainTable } from "../ui/table.js";
import { Age } from "../ui/text.js";
import { html } from "../vendor/core.js";

const POOL = { resource: STORAGE_POOLS, namespace: "", name: "replicated" };
/** @type {Record<string, string>} By the pool's phase or space, or by a disk's state. */
const TONES = {
  Healthy: "good",
  Up: "good",
  Degraded: "warning",
  NearlyFull: "warning",
  Unavailable: "bad",
  Full: "bad",
  Down: "bad",
  Lost: "bad",
  Rejected: "bad",
};

export function StoragePage() {
  /** @type {import("../client/hooks.js").Loaded<LiveObject>} */
  const live = useLive({ object: POOL });
  const pool = live.data?.object;
  const { phase = "Creating", data } = pool?.status ?? {};
  return html`
    <${PageHeader} title="Storage" icon="persistentvolumes" subtitle="The disks that hold replicated volumes"
      badge=${pool && badge(data?.space === "Full" && phase !== "Unavailable" ? "Full" : phase)} />
    ${whenLoaded(live, () => (pool ? html`<${Pool} spec=${pool.spec} status=${pool.status} />` : html`<${NoPool} />`))}
  `;
}

function NoPool() {
  return html`
    <${Card}>
      <${EmptyState} icon="persistentvolumes" title="Replicated volumes are off">
        They survive the loss of a machine. With three or more nodes, turn them on with <code>holdfast storage enable</code>.
      <//>
    <//>
  `;
}

/** @param {string} state @param {string} [text] */
function badge(state, text = state) {
  return html`<span class="badge ${TONES[state] ?? "info"}">${text}</span>`;
}

/** @param {{spec: any, status?: any}} props */
function Pool({ spec, status: { data, monitors = [], disks = [] } = {} }) {
  const { usedBytes = 0, availableBytes = 0, space = "" } = data ?? {};
  /** @param {any} monitor */
  const monitorBadge = ({ node, inQuorum }) =>
    inQuorum ? badge("Up", node) : badge("Down", `${node} (down)`);
  /** @type {[string, Markup][]} */
  const facts = [
    [
      "Space",
      space &&
        html`${bytes(usedBytes)} used, ${bytes(availableBytes)} available<${Bar} value=${usedBytes} total=${usedBytes + availableBytes} tone=${TONES[space]} />`,
    ],
    ["Reserve", `${spec.reservePercent}% of each disk`],
    ["Monitors", monitors.length && html`<div class="chips">${monitors.map(monitorBadge)}</div>`],
  ];
  return html`
    <${DiagnosisCard} target=${POOL} />
    <${Card} title="Pool" aside=${html`<a href=${objectHref(POOL)}>Events and YAML</a>`}><${Facts} facts=${facts} /><//>
    <${Card} title="Disks" flush>
      <${PlainTable} label="Disks" titles=${["Name", "Node", "Source", "State", "For", "Used"]} rows=${disks.map(diskRow)} />
    <//>
  `;
}

/** @param {any} status */
function diskRow({ disk, state, message, removing, stateTime, usedBytes = 0, capacityBytes }) {
  return [
    html`<strong>${disk.name}</strong>`,
    disk.node,
    disk.device ? html`<code>${disk.device}</code>` : `${disk.size} file`,
    html`${badge(state)} ${removing && badge("Removing")}${message && html`<p class="muted cell-note">${sentence(message)}</p>`}`,
    stateTime && html`<${Age} time=${unixTime(stateTime)} />`,
    capacityBytes
      ? html`${bytes(usedBytes)} of ${bytes(capacityBytes)}<${Bar} value=${usedBytes} total=${capacityBytes} />`
      : "–",
  ];
}
