// The page of a site or a Compose project: its services, hosts, volumes, releases and variables.
import {
  AddHostDialog,
  EditSiteDialog,
  RemoveApplicationDialog,
  RemoveHostDialog,
  RunDialog,
  UndoReleaseDialog,
  flagsOf,
  warningsOf,
} from "../actions/applications.js";
import { BeginMaintenanceDialog, EndMaintenanceDialog } from "../actions/lifecycle.js";
import {
  APPLICATION_KINDS,
  mayReadReleases,
  mayReadVariables,
  mayRelease,
  mayRemoveApplications,
} from "../client/applications.js";
import { INGRESSES } from "../client/discovery.js";
import { useCall, useListing, useLive } from "../client/hooks.js";
import { may } from "../client/rights.js";
import { DiagnosisCard, Snippet } from "../panels/diagnosis.js";
import { Machines } from "../panels/machines.js";
import { LatestRelease, ReleaseLog, ReleaseTable } from "../panels/releases.js";
import { RunBadge, RunPanel } from "../panels/run.js";
import { Services } from "../panels/services.js";
import { Variables } from "../panels/variables.js";
import { href, objectHref, route, setQuery } from "../shell/router.js";
import { Button } from "../ui/controls.js";
import { useDialog } from "../ui/dialog.js";
import { bytes } from "../ui/format.js";
import { Bar, Card, PageHeader } from "../ui/layout.js";
import { Notice, Warnings, whenLoaded } from "../ui/states.js";
import { Tabs } from "../ui/tabs.js";
import { Age, HealthBadge, Status } from "../ui/text.js";
import { html, useEffect, useRef } from "../vendor/core.js";

const RECENT_RELEASES = 3;
/** A node may have to count a volume's files. */
const USAGE_REFRESH_MS = 60_000;
const MEASURED_MAX = 100;
const NEARLY_FULL = 0.9;

/**
 * @typedef {object} PartProps
 * @property {Target} target
 * @property {ApplicationReply} summary
 * @property {import("../ui/dialog.js").OpenDialog} open
 */

/** @param {{target: Target}} props */
export function ProjectPage({ target }) {
  const { resource, namespace, name } = target;
  /** @type {import("../client/hooks.js").Loaded<ApplicationsReply>} */
  const listed = useCall("Overview/Applications", {
    namespace,
    grouped: true,
    application: `${resource}/${name}`,
  });
  const state = listed.data?.applications.find(({ object }) => object.resource === resource);
  const mayRead = mayReadReleases(namespace);
  /** @type {import("../client/hooks.js").Loaded<ReleasesReply>} */
  const history = useLive(mayRead ? { action: { verb: "releases", ...target } } : null);
  const latest = history.data?.releases[0];
  const request = history.data?.request;
  // The summary is read again at once when this changes.
  const sizes = state?.services.map(({ object, desiredPods }) => [object.health, desiredPods]);
  const revision = JSON.stringify([latest?.number, latest?.status, latest?.step, sizes]);
  /** @type {import("../client/hooks.js").Listing<ApplicationReply>} */
  const loaded = useListing({ verb: "application", ...target, revision });
  const summary = loaded.data;
  // A dialog outlasts the application that it removes.
  const last = useRef({ summary, history: history.data });
  last.current = {
    summary: summary ?? last.current.summary,
    history: history.data ?? last.current.history,
  };
  const [dialog, open] = useDialog(loaded.reload, { target, ...last.current });
  const mayChange = summary && mayRelease(namespace);
  const hasServices = Boolean(summary?.services.length);
  const mayUndo = mayChange && hasServices && history.data;
  const mayEdit = mayChange && history.data?.site;
  const mayRemove = summary && mayRemoveApplications(namespace);

  // The dialogs of a service's own page link to these.
  const { task, job, release } = route.value.query;
  const requested =
    (task === "undo" && mayUndo && UndoReleaseDialog) ||
    (task === "remove" && mayRemove && RemoveApplicationDialog);
  useEffect(() => {
    if (!requested) return;
    open(requested);
    setQuery({ task: "" });
  }, [requested]);

  const onReturn =
    mayUndo && ((/** @type {number} */ number) => open(UndoReleaseDialog, { number }));
  /** @param {number} [count] */
  const releaseTable = (count) =>
    whenLoaded(
      history,
      ({ releases }) =>
        html`<${ReleaseTable} target=${target} releases=${releases.slice(0, count)} onReturn=${onReturn} />`,
    );
  const parts = { target, summary, open };
  /** @type {import("../ui/tabs.js").Tab[]} */
  const tabs = [
    {
      id: "overview",
      title: "Overview",
      render: () => html`
        <${Overview} ...${parts} services=${state?.services ?? []}>
          <${Machines} target=${target} revision=${revision} />
          ${mayRead && html`<${Card} title="Recent releases" flush aside=${html`<a href=${objectHref(target, { tab: "releases" })}>All releases</a>`}>${releaseTable(RECENT_RELEASES)}<//>`}
          ${mayReadVariables(namespace) === false && html`<p class="muted">Variables are kept in Secrets, which you may not read.</p>`}
        <//>
      `,
    },
    {
      id: "releases",
      title: "Releases",
      shown: mayRead,
      render: () => html`<${Card} flush>${releaseTable()}<//>`,
    },
    {
      id: "variables",
      title: "Variables",
      shown: mayReadVariables(namespace),
      render: () => html`<${Variables} ...${parts} />`,
    },
  ];
  const crumbs = [
    { text: "Applications", href: href(["applications"]) },
    { text: namespace, href: href(["applications"], { ns: namespace }) },
  ];
  const current = history.data?.releases.find(({ isCurrent }) => isCurrent);
  const facts = [
    APPLICATION_KINDS.get(resource),
    state?.object.summary,
    current && `release\u00a0${current.number}`,
  ];
  const edit = () => open(EditSiteDialog);
  const correction =
    mayEdit &&
    html`<button type="button" class="text-button" onClick=${edit}>Correct the image or port</button>`;
  /** @type {Markup} */
  let content = html`
    ${request && html`<${LatestRelease} target=${target} release=${request}>${correction}<//>`}
    ${(!request || latest?.isFinished === false) && html`<${LatestRelease} target=${target} release=${latest}>${correction}<//>`}
    ${whenLoaded(loaded, () => html`<${Tabs} tabs=${tabs} />`)}
  `;
  if (job) content = html`<${RunPanel} key=${job} application=${target} name=${job} />`;
  else if (release && mayRead !== false)
    content = whenLoaded(
      history,
      ({ releases }) =>
        html`<${ReleaseLog} target=${target} release=${releases.find(({ number }) => String(number) === release)} />`,
    );
  return html`
    <${PageHeader} title=${name} icon=${resource} crumbs=${crumbs} subtitle=${facts.filter(Boolean).join(" · ")}
      badge=${state && html`<${HealthBadge} health=${state.object.health} />`}>
      ${mayChange && hasServices && may("create", "jobs.batch", namespace) && html`<${Button} icon="terminal" onClick=${() => open(RunDialog)}>Run<//>`}
      ${mayEdit && html`<${Button} icon="configmaps" onClick=${edit}>Edit<//>`}
      ${mayUndo && html`<${Button} icon="undo" onClick=${() => open(UndoReleaseDialog)}>Undo<//>`}
      ${mayRemove && html`<${Button} icon="delete" onClick=${() => open(RemoveApplicationDialog)}>Remove<//>`}
    <//>
    <${Warnings} warnings=${warningsOf(target)} />
    ${summary && html`<${MaintenanceNotice} ...${parts} />`}
    ${content}
    ${dialog}
  `;
}

/** @param {PartProps & {services: ApplicationSummary[], children: Markup}} props */
function Overview({ services, children, ...parts }) {
  const { target, summary } = parts;
  const { namespace } = target;
  const worst = services[0]?.object;
  const ingress = summary.hosts[0]?.ingress;
  let examined = ingress && worst?.health === "Healthy" && { resource: INGRESSES, name: ingress };
  if (worst?.health === "Degraded") examined = { resource: worst.resource, name: worst.name };
  const hasData = summary.volumes.length > 0;
  return html`
    ${examined && html`<${DiagnosisCard} target=${{ ...examined, namespace }} />`}
    <div class="columns">
      ${summary.hosts.length > 0 && html`<${Hosts} ...${parts} />`}
      ${summary.ports.length > 0 && html`<${Ports} ...${parts} />`}
      ${hasData && html`<${Volumes} ...${parts} />`}
    </div>
    <${Services} ...${parts} services=${services} />
    ${summary.runs.length > 0 && html`<${Runs} ...${parts} />`}
    ${children}
    ${
      services.length > 0 &&
      mayRelease(namespace) &&
      html`
      <${Card} title="Copy to staging">
        <div class="stack">
          <p>This command copies the application${hasData && ", with its data,"} into another namespace:</p>
          <${Snippet} text="holdfast app copy ${namespace}-staging ${flagsOf(target)}" />
        </div>
      <//>
    `
    }
  `;
}

/** @param {string} namespace */
const mayMaintain = (namespace) => mayRelease(namespace) && may("patch", INGRESSES, namespace);

/** @param {PartProps} props */
function MaintenanceNotice({ target: { namespace }, summary, open }) {
  const closed = summary.maintenance.filter(({ isOn }) => isOn);
  const allowed = [...new Set(closed.flatMap(({ allowed }) => allowed))];
  return (
    closed.length > 0 &&
    html`
    <${Notice}>
      The visitors of ${closed.map(({ host }) => host).join(", ")} get the maintenance page${allowed.length > 0 && `, except those from ${allowed.join(", ")}`}.${" "}
      ${mayMaintain(namespace) && html`<button type="button" class="text-button" onClick=${() => open(EndMaintenanceDialog)}>End maintenance</button>`}
    <//>
  `
  );
}

/** @param {PartProps} props */
function Hosts({ target: { namespace }, summary: { hosts, directions, maintenance }, open }) {
  const mayChange = mayRelease(namespace) && may("update", INGRESSES, namespace);
  /** @param {ApplicationHost} item */
  function row({ host, url, redirect, ingress }) {
    const isOnly = !redirect && hosts.filter((other) => other.ingress === ingress).length === 1;
    return html`
      <li key="${ingress}/${host}" class="row">
        <span class="two-lines">
          ${host.includes("*") ? html`<span class="wrapped">${url}/</span>` : html`<a class="wrapped" href="${url}/" target="_blank" rel="noopener noreferrer">${url}/</a>`}
          <span class="muted wrapped">${redirect ? `Redirects to ${redirect}` : `Served by ${ingress}`}</span>
        </span>
        <span class="spacer" />
        ${mayChange && !isOnly && html`<${Button} variant="quiet" icon="close" label="Remove ${host}" onClick=${() => open(RemoveHostDialog, { host })} />`}
      </li>
    `;
  }
  const aside = html`
    <div class="toolbar">
      ${mayMaintain(namespace) && maintenance.some(({ isOn }) => !isOn) && html`<${Button} variant="quiet" onClick=${() => open(BeginMaintenanceDialog)}>Maintenance<//>`}
      ${mayChange && html`<${Button} variant="quiet" icon="plus" onClick=${() => open(AddHostDialog)}>Add a host<//>`}
    </div>
  `;
  return html`
    <${Card} title="Addresses" flush aside=${aside}>
      <ul class="parts">${hosts.map(row)}</ul>
      ${directions.map((text) => html`<p class="card-note wrapped">${text}</p>`)}
    <//>
  `;
}

/** @param {PartProps} props */
function Ports({ target, summary: { ports } }) {
  const stuck = new Set(ports.filter(({ needsMove }) => needsMove).map(({ service }) => service));
  const commands = [...stuck].map((name) => `holdfast app move-ports ${name} ${flagsOf(target)}`);
  /** @param {ApplicationReply["ports"][number]} item */
  const row = ({ service, port, where, problem }) => html`
    <li key="${service}/${port}" class="row">
      <span class="two-lines">
        <span class="wrapped">${port} ${where}</span>
        <span class="muted wrapped">Leads to ${service}${problem && `, but ${problem}`}</span>
      </span>
    </li>
  `;
  return html`
    <${Card} title="Published ports" flush>
      <ul class="parts">${ports.map(row)}</ul>
      ${commands.map((text) => html`<div class="card-note"><${Snippet} text=${text} /></div>`)}
    <//>
  `;
}

/** @param {PartProps} props */
function Volumes({ target: { namespace }, summary: { volumes } }) {
  const claims = volumes
    .filter(({ phase }) => phase === "Bound")
    .map(({ name }) => name)
    .slice(0, MEASURED_MAX);
  /** @type {import("../client/hooks.js").Loaded<{claims: ClaimUsage[]}>} */
  const measured = useCall("VolumeUsage/Measure", claims.length ? { namespace, claims } : null, {
    refreshMs: USAGE_REFRESH_MS,
  });
  return html`
    <${Card} title="Volumes" flush>
      <ul class="parts">
        ${volumes.map(
          ({ name, size, phase, services }) => html`
          <li key=${name} class="row">
            <span class="two-lines">
              <a class="wrapped" href=${objectHref({ resource: "persistentvolumeclaims", namespace, name })}>${name}</a>
              <span class="muted wrapped">${size} · ${services.length ? `mounted by ${services.join(", ")}` : "not mounted"}</span>
              <${Usage} usage=${measured.data?.claims.find(({ claim }) => claim === name)} />
            </span>
            <span class="spacer" />
            <${Status} status=${phase} />
          </li>
        `,
        )}
      </ul>
    <//>
  `;
}

/** @param {{usage?: ClaimUsage}} props */
function Usage({ usage }) {
  if (!usage) return null;
  const { usedBytes, capacityBytes: total, availableBytes, sharesDisk, unknown } = usage;
  const taken = total - availableBytes;
  const facts = [
    usedBytes !== undefined && `${bytes(usedBytes)} used`,
    total > 0 &&
      `${sharesDisk ? "its node's disk is " : ""}${Math.ceil((100 * taken) / total)}% full`,
    unknown,
  ];
  return html`
    <span class="muted wrapped">${facts.filter(Boolean).join(" · ")}</span>
    ${total > 0 && html`<${Bar} value=${taken} total=${total} tone=${taken / total < NEARLY_FULL ? "info" : "bad"} />`}
  `;
}

/** @param {PartProps} props */
function Runs({ target, summary: { runs } }) {
  return html`
    <${Card} title="One-off pods" flush>
      <ul class="parts">
        ${runs.map(
          ({ job, command, status, created }) => html`
          <li key=${job} class="row">
            <span class="two-lines">
              <a class="wrapped" href=${objectHref(target, { job })}>${command ? html`<code>${command}</code>` : "Shell"}</a>
              <span class="muted">${job} · <${Age} time=${created} suffix=" ago" /></span>
            </span>
            <span class="spacer" />
            <${RunBadge} status=${status} />
          </li>
        `,
        )}
      </ul>
    <//>
  `;
}
