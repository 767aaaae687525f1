// The backups that the user may see, each with its warnings and the command that restores it.
import { BACKUPS } from "../client/discovery.js";
import { useLive } from "../client/hooks.js";
import { may } from "../client/rights.js";
import { namespace, objectHref, route } from "../shell/router.js";
import { Button } from "../ui/controls.js";
import { Dialog } from "../ui/dialog.js";
import { bytes, count, dateAndTime, plural, sentence } from "../ui/format.js";
import { Card, Facts } from "../ui/layout.js";
import { Pager, currentPage } from "../ui/pager.js";
import { EmptyState, NoMatches, Notice, Warnings, whenLoaded } from "../ui/states.js";
import { PlainTable } from "../ui/table.js";
import { Age } from "../ui/text.js";
import { html, useState } from "../vendor/core.js";
import { Snippet } from "./diagnosis.js";
import { REFRESH_MS } from "./kind-card.js";

const PAGE_SIZE = 10;
const TITLES = ["Name", "Phase", "Age", "Size", "Claims", "Warnings", "Action"];
/** @type {Record<string, string>} */
const TONES = {
  Completed: "good",
  Running: "info",
  Incomplete: "warning",
  Inconsistent: "warning",
  Failed: "bad",
  Damaged: "bad",
};
const RESTORABLE = ["Completed", "Incomplete", "Inconsistent"];

/** Say what a backup covers, and where it is. @param {{namespaces?: string[], repository: string}} spec */
export function scopeText({ namespaces = [], repository }) {
  let scope = namespaces.length ? plural(namespaces.length, "namespace") : "Whole cluster";
  if (namespaces.length === 1) scope = `Namespace ${namespaces[0]}`;
  return `${scope} · ${repository}`;
}

export function BackupList() {
  const [opened, setOpened] = useState(/** @type {BackupRow | null} */ (null));
  const [page, search] = [currentPage(), route.value.query.q ?? ""];
  const range = { offset: (page - 1) * PAGE_SIZE, limit: PAGE_SIZE };
  /** @type {import("../client/hooks.js").Loaded<BackupRows>} */
  const loaded = useLive(
    { action: { verb: "backups", namespace: namespace.value, search, ...range } },
    { identity: namespace.value, refreshMs: REFRESH_MS },
  );
  const { backups = [], total = 0 } = loaded.data ?? {};
  let content = html`<${PlainTable} label="Backups" titles=${TITLES} rows=${backups.map((backup) => cells(backup, () => setOpened(backup)))} />`;
  if (!total) content = search ? html`<${NoMatches} search=${search} />` : html`<${NoBackups} />`;
  return html`
    <${Card} title=${namespace.value ? `Backups of namespace ${namespace.value}` : "Backups"} aside=${total > 0 && html`<span class="badge">${count(total)}</span>`} flush>
      ${whenLoaded(loaded, () => content)}
    <//>
    ${(total > PAGE_SIZE || page > 1) && html`<${Pager} page=${page} pages=${Math.ceil(total / PAGE_SIZE)} />`}
    ${opened && html`<${BackupDetails} backup=${backups.find(({ name }) => name === opened.name) ?? opened} onClose=${() => setOpened(null)} />`}
  `;
}

function NoBackups() {
  return html`
    <${EmptyState} icon="backups" title=${namespace.value ? `No backup includes namespace ${namespace.value}` : "No backups yet"}>
      ${may("create", BACKUPS) ? "Take one with “Back up now”. Those that a repository already holds appear here too." : "Ask an administrator to schedule backups. You then find them here, with the command that restores them."}
    <//>
  `;
}

/** @param {BackupRow} backup @param {() => void} onOpen */
function cells(backup, onOpen) {
  const { name, phase, message, savedClaims, skippedCount, warningCount } = backup;
  const title = html`<strong>${name}</strong>`;
  return [
    html`
      <span class="two-lines">
        ${may("get", BACKUPS, "", name) ? html`<a data-item href=${objectHref({ resource: BACKUPS, namespace: "", name })}>${title}</a>` : title}
        <span class="muted">${scopeText(backup)}</span>
      </span>
    `,
    html`<span class="badge ${TONES[phase] ?? ""}">${phase}</span>${message && html`<p class="muted cell-note">${sentence(message)}</p>`}`,
    html`<${Age} time=${backup.time} />`,
    html`<span class="unbroken">${bytes(backup.bytes)}</span>`,
    html`<span class="unbroken">${count(savedClaims)} saved${skippedCount > 0 && `, ${count(skippedCount)} skipped`}</span>`,
    warningCount
      ? html`<span class="badge warning">${plural(warningCount, "warning")}</span>`
      : html`<span class="muted">–</span>`,
    html`<${Button} aria-label="${RESTORABLE.includes(phase) ? "Restore" : "Details of"} ${name}" onClick=${onOpen}>${RESTORABLE.includes(phase) ? "Restore" : "Details"}<//>`,
  ];
}

/** @param {{backup: BackupRow, onClose: () => void}} props */
function BackupDetails({ backup, onClose }) {
  const { name, phase, message, warnings, skipped } = backup;
  const omitted = backup.warningCount - warnings.length + backup.skippedCount - skipped.length;
  const selected = namespace.value;
  /** @type {[string, Markup][]} */
  const facts = [
    ["Phase", phase],
    ["Data from", dateAndTime(backup.time)],
    ["Namespaces", backup.namespaces.join(", ") || "Whole cluster"],
    ["Repository", backup.repository],
    ["Schedule", backup.schedule],
    ["Files", `${bytes(backup.bytes)} in ${plural(backup.savedClaims, "claim")}`],
  ];
  return html`
    <${Dialog} wide title="Backup ${name}" onClose=${onClose} footer=${html`<${Button} onClick=${onClose}>Done<//>`}>
      <${Facts} facts=${facts} />
      ${message && html`<${Notice} tone=${TONES[phase] === "bad" ? "bad" : "info"}>${sentence(message)}<//>`}
      ${
        RESTORABLE.includes(phase) &&
        html`
        <h3>Restore ${selected ? `namespace ${selected}` : "it"}</h3>
        <${Snippet} text="holdfast restore ${name}${selected && ` -n ${selected}`}" />
        <p class="muted">The command prints a plan, and asks before it writes. It keeps the objects that exist.</p>
      `
      }
      <${Warnings} warnings=${warnings} />
      ${skipped.length > 0 && html`<${PlainTable} label="Skipped data" titles=${["Skipped data", "Reason"]} rows=${skipped.map((item) => [item.claim, sentence(item.message)])} />`}
      ${omitted > 0 && html`<p class="muted">${count(omitted)} more warnings and skipped volumes are not shown.</p>`}
    <//>
  `;
}
