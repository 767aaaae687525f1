// The dialog that takes a backup at once, as `holdfast backup create` does.
import { REPOSITORIES } from "../client/discovery.js";
import { rest } from "../client/rest.js";
import { hello } from "../client/socket.js";
import { useObjectList } from "../panels/kind-card.js";
import { namespace } from "../shell/router.js";
import { Select } from "../ui/controls.js";
import { Notice, whenLoaded } from "../ui/states.js";
import { html, useState } from "../vendor/core.js";
import { Confirmation } from "./confirmation.js";

/** @typedef {{onCreated: () => void, onClose: () => void}} BackupDialogProps */

/** @param {any} spec @param {() => void} onCreated */
async function createBackup(spec, onCreated) {
  const time = new Date().toISOString().slice(0, 19).replace(/[-:]/g, "").replace("T", "-");
  const metadata = { generateName: `${spec.schedule ?? "manual"}-${time}-` };
  const body = { apiVersion: "holdfast.dev/v1", kind: "Backup", metadata, spec };
  const created = await rest("/apis/holdfast.dev/v1/backups", { body });
  onCreated();
  return `Backup ${created.metadata.name} was created.`;
}

/** Without a schedule, it asks what to back up. @param {BackupDialogProps & {schedule?: any}} props */
export function BackupDialog({ schedule, onCreated, onClose }) {
  if (!schedule) return html`<${ManualBackupDialog} onCreated=${onCreated} onClose=${onClose} />`;
  const { name } = schedule.metadata;
  const { template } = schedule.spec;
  return html`
    <${Confirmation} title="Back up now?" verb="Back up" run=${() => createBackup({ ...template, schedule: name }, onCreated)} onClose=${onClose}>
      <p>This takes a backup with the settings of the schedule <strong>${name}</strong>. Its retention applies, so the oldest backup may expire.</p>
      ${template.maxPauseSeconds !== 0 && html`<${Notice} tone="info">Pods whose files change are paused for up to ${template.maxPauseSeconds ?? 30} s.<//>`}
      ${template.hooks?.length > 0 && html`<${Notice} tone="info">The schedule's hooks run with your permissions.<//>`}
    <//>
  `;
}

/** @param {BackupDialogProps} props */
function ManualBackupDialog({ onCreated, onClose }) {
  const repositories = useObjectList(REPOSITORIES);
  const writable = (repositories.data?.items ?? [])
    .filter(({ spec }) => !spec.readOnly)
    .map(({ metadata }) => metadata.name);
  const [chosen, setChosen] = useState("");
  const [scope, setScope] = useState(namespace.value);
  const repository = chosen || writable[0];
  const names = new Set([...(hello.value?.namespaces ?? []), namespace.value].filter(Boolean));
  const scopes = [["", "Whole cluster"], ...[...names].map((name) => [name, `Namespace ${name}`])];
  const run = () => createBackup({ repository, namespaces: scope ? [scope] : [] }, onCreated);
  return html`
    <${Confirmation} title="Back up now?" verb="Back up" disabled=${!repository} run=${run} onClose=${onClose}>
      ${whenLoaded(repositories, () =>
        repository
          ? html`
          <div class="field">Contents<${Select} label="Contents" value=${scope} options=${scopes} onChange=${setScope} /></div>
          <div class="field">Repository<${Select} label="Repository" value=${repository} options=${writable.map((name) => [name, name])} onChange=${setChosen} /></div>
          <p class="muted">Pods whose files change are paused briefly, so that each volume is of one moment. The backup is kept until you delete it.</p>`
          : html`<${Notice}>There is no repository to write to. Add one with <code>holdfast backup repository add</code>.<//>`,
      )}
    <//>
  `;
}
