// Backup schedules, repositories and backups. A tenant sees only their part of the backups.
import { BackupDialog } from "../actions/backup.js";
import { BACKUPS, REPOSITORIES, SCHEDULES, STANDBYS } from "../client/discovery.js";
import { may } from "../client/rights.js";
import { BackupList, scopeText } from "../panels/backups.js";
import {
  HealthCell,
  KindCard,
  KindColumnsCard,
  ObjectLink,
  conditionOf,
  useObjectList,
} from "../panels/kind-card.js";
import { route, setQuery } from "../shell/router.js";
import { Button, SearchField } from "../ui/controls.js";
import { dateAndTime, unixTime } from "../ui/format.js";
import { PageHeader } from "../ui/layout.js";
import { EmptyState } from "../ui/states.js";
import { Age } from "../ui/text.js";
import { html, useState } from "../vendor/core.js";

export function BackupsPage() {
  const [asked, setAsked] = useState(/** @type {{schedule?: any} | null} */ (null));
  const [createdCount, setCreatedCount] = useState(0);
  const mayCreate = may("create", BACKUPS);
  const onBackUp = mayCreate ? (/** @type {any} */ schedule) => setAsked({ schedule }) : undefined;
  return html`
    <${PageHeader} title="Backups">
      <${SearchField} label="Search backups" value=${route.value.query.q ?? ""} onChange=${(/** @type {string} */ q) => setQuery({ q, page: "" })} />
      ${mayCreate && may("list", REPOSITORIES) && html`<${Button} variant="primary" icon="backups" onClick=${() => setAsked({})}>Back up now<//>`}
    <//>
    ${may("list", SCHEDULES) && html`<${Schedules} onBackUp=${onBackUp} />`}
    ${may("list", STANDBYS) && html`<${KindColumnsCard} title="Standbys" resource=${STANDBYS} />`}
    <${BackupList} key=${createdCount} />
    ${may("list", REPOSITORIES) && html`<${Repositories} />`}
    ${asked && html`<${BackupDialog} schedule=${asked.schedule} onCreated=${() => setCreatedCount(createdCount + 1)} onClose=${() => setAsked(null)} />`}
  `;
}

/** @param {any} condition */
function healthOf(condition) {
  if (condition?.status === "False") return "Degraded";
  return condition?.status === "True" ? "Healthy" : "Progressing";
}

/** @param {{onBackUp?: (schedule: any) => void}} props */
function Schedules({ onBackUp }) {
  /** @param {any} schedule */
  function row(schedule) {
    const { metadata, spec, status = {} } = schedule;
    const healthy = conditionOf(schedule, "Healthy");
    const next =
      !spec.suspend &&
      status.nextScheduleTime &&
      `next at ${dateAndTime(unixTime(status.nextScheduleTime))}`;
    return [
      html`<${ObjectLink} resource=${SCHEDULES} metadata=${metadata} detail=${scopeText(spec.template)} />`,
      status.lastSuccessfulTime
        ? html`<span class="two-lines"><strong><${Age} time=${unixTime(status.lastSuccessfulTime)} suffix=" ago" /></strong><span class="muted">${status.lastSuccessfulBackup}</span></span>`
        : html`<span class="badge warning">None yet</span>`,
      html`<${HealthCell} health=${spec.suspend ? "Suspended" : healthOf(healthy)} message=${!spec.suspend && healthy?.status === "False" && healthy.message} />`,
      html`<span class="two-lines unbroken"><span><code>${spec.schedule}</code> ${spec.timeZone ?? "UTC"}</span><span class="muted">${next}</span></span>`,
      ...(onBackUp
        ? [
            html`<${Button} aria-label="Back up now with ${metadata.name}" onClick=${() => onBackUp(schedule)}>Back up now<//>`,
          ]
        : []),
    ];
  }
  const titles = [
    "Name",
    "Last good backup",
    "Health",
    "Schedule",
    ...(onBackUp ? ["Action"] : []),
  ];
  return html`
    <${KindCard} title="Schedules" resource=${SCHEDULES} loaded=${useObjectList(SCHEDULES)} titles=${titles} row=${row}>
      <${EmptyState} icon="clock" title="Nothing is backed up regularly">
        Once you have a repository, run <code class="unbroken">holdfast backup schedule nightly --cron "0 3 * * *"</code>.
      <//>
    <//>
  `;
}

function Repositories() {
  /** @param {any} repository */
  function row(repository) {
    const { metadata, spec } = repository;
    const ready = conditionOf(repository, "Ready");
    return [
      html`<${ObjectLink} resource=${REPOSITORIES} metadata=${metadata} detail=${spec.readOnly && "Read-only"} />`,
      html`<code>${spec.url}</code>`,
      html`<${HealthCell} health=${healthOf(ready)} message=${ready?.message} />`,
    ];
  }
  return html`
    <${KindCard} title="Repositories" resource=${REPOSITORIES} loaded=${useObjectList(REPOSITORIES)} titles=${["Name", "URL", "Health"]} row=${row}>
      <${EmptyState} icon=${REPOSITORIES} title="No repository yet">
        Backups need a directory, an SFTP server or an S3 bucket. Add one with <code>holdfast backup repository add NAME URL --password-file FILE</code>.
      <//>
    <//>
  `;
}
