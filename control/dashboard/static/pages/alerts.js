// The alerts, silences and receivers of the selected namespace's team, or of the administrators.
// A notification links to its alert with the parameter "alert".
import {
  AddReceiverDialog,
  EndSilenceDialog,
  ReceiverDialog,
  SilenceDialog,
} from "../actions/alerts.js";
import { alertResources, kindOf } from "../client/discovery.js";
import { useListing } from "../client/hooks.js";
import { may } from "../client/rights.js";
import { Snippet } from "../panels/diagnosis.js";
import { HealthCell, ObjectLink, conditionOf } from "../panels/kind-card.js";
import { href, namespace, objectHref, route } from "../shell/router.js";
import { Button } from "../ui/controls.js";
import { useDialog } from "../ui/dialog.js";
import { dateAndTime, duration, sentence, unixTime } from "../ui/format.js";
import { Card, PageHeader } from "../ui/layout.js";
import { EmptyState, NoAccess, Notice, whenLoaded } from "../ui/states.js";
import { PlainTable } from "../ui/table.js";
import { Age } from "../ui/text.js";
import { html, useEffect } from "../vendor/core.js";

/** @type {Record<string, string>} */
const TONES = { Firing: "bad", Pending: "warning", Resolved: "good" };

/** @typedef {import("../ui/dialog.js").OpenDialog} OpenDialog */

/** @param {string} verb @param {"receivers" | "silences"} objects */
const mayHere = (verb, objects) =>
  may(verb, alertResources(namespace.value)[objects], namespace.value);
/** @param {any} alert */
const phaseOf = (alert) => alert.status?.phase ?? "Pending";
/** @param {any} receiver */
const isHeartbeat = (receiver) => Boolean(receiver.spec.heartbeatSeconds);
/** @param {any} spec */
const kindAndPlace = (spec) => (spec.namespace ? `${spec.kind} in ${spec.namespace}` : spec.kind);

export function AlertsPage() {
  const audience = namespace.value;
  /** @type {import("../client/hooks.js").Listing<AlertsReply>} */
  const listing = useListing({
    verb: "alerts",
    namespace: audience,
    first: route.value.query.alert,
  });
  const [dialog, open] = useDialog(listing.reload, { audience });
  const firing = listing.data?.alerts.filter((alert) => phaseOf(alert) === "Firing").length ?? 0;
  const clusterLink =
    may("list", alertResources("").alerts) &&
    html` The cluster has <a href=${href(["alerts"], { ns: "" })}>its own</a>.`;
  /** @param {AlertsReply} data */
  const content = ({ receivers, silences, ...data }) => html`
    <${Alerts} ...${data} isOff=${receivers?.every(isHeartbeat)} open=${open} />
    ${silences && html`<${Silences} silences=${silences} open=${open} />`}
    ${receivers && html`<${Receivers} receivers=${receivers} heartbeat=${false} open=${open} />`}
    ${receivers && !audience && html`<${Receivers} receivers=${receivers} heartbeat open=${open} />`}
  `;
  return html`
    <${PageHeader} title="Alerts" badge=${firing > 0 && html`<span class="badge bad">${firing} firing</span>`}
      subtitle=${audience ? html`For the team of namespace ${audience}.${clusterLink}` : "For the administrators of the cluster"} />
    ${listing.error?.code === 403 && !audience ? html`<${NoAccess}>Select a namespace to see the alerts of its team.<//>` : whenLoaded(listing, content)}
    ${dialog}
  `;
}

/** @param {{alerts: any[], total: number, isOff?: boolean, open: OpenDialog}} props */
function Alerts({ alerts, total, isOff, open }) {
  const linked = route.value.query.alert;
  useEffect(() => void document.querySelector("main")?.scrollTo({ top: 0 }), [linked]);
  const current = alerts.filter(
    (alert) => phaseOf(alert) !== "Resolved" || alert.metadata.name === linked,
  );
  const resolved = alerts.filter((alert) => !current.includes(alert));
  const overview = html`<a href=${href([])}>overview</a>`;
  /** @param {any} alert */
  const row = ({ metadata, spec, status }) => [
    html`<span class="two-lines"><a data-item href=${href(["alerts"], { alert: metadata.name })}><strong>${spec.name}</strong></a><span class="muted">${kindAndPlace(spec)}</span></span>`,
    sentence(spec.cause ?? ""),
    html`<${Course} status=${status} />`,
  ];
  return html`
    ${linked && !alerts.some(({ metadata }) => metadata.name === linked) && html`<${Notice} tone="info">The alert of this link is no longer kept, or belongs to others.<//>`}
    ${current.map((alert) => html`<${AlertCard} key=${alert.metadata.name} alert=${alert} open=${open} />`)}
    ${!current.length && isOff && html`<${Card}><${EmptyState} icon="alerts" tone="warning" title="Nobody is notified">Add a receiver to get alerts. Until then, look for problems in the ${overview}.<//><//>`}
    ${!current.length && !isOff && html`<${Card}><${EmptyState} icon="healthy" tone="good" title="No alert is firing">A problem of the ${overview} becomes an alert if it lasts.<//><//>`}
    ${resolved.length > 0 && html`<${Card} title="Resolved" flush><${PlainTable} label="Resolved" titles=${["Object", "Cause", "Time"]} rows=${resolved.map(row)} /><//>`}
    ${total > alerts.length && html`<p><a href=${href(["resources", alertResources(namespace.value).alerts])}>All ${total} alerts</a></p>`}
  `;
}

/** @param {{status: any}} props */
function Course({ status: { startTime, endTime } }) {
  if (!startTime) return null;
  if (!endTime) return html`for <${Age} time=${unixTime(startTime)} />`;
  return html`ended <${Age} time=${unixTime(endTime)} suffix=" ago" />, after ${duration(unixTime(endTime) - unixTime(startTime))}`;
}

/** @param {{alert: any, open: OpenDialog}} props */
function AlertCard({ alert, open }) {
  const { spec, status = {} } = alert;
  const phase = phaseOf(alert);
  const isOver = phase === "Resolved";
  const notified = (status.deliveries ?? []).flatMap((/** @type {any} */ { receiver, sent }) =>
    sent ? receiver : [],
  );
  const hasPage =
    kindOf(spec.resource ?? "") && may("get", spec.resource, spec.namespace, spec.name);
  return html`
    <article class="card card-body alert ${TONES[phase]}" aria-label=${spec.name}>
      <div class="toolbar">
        <h2>${spec.name}</h2>
        <span class="badge">${phase}</span>
        ${status.silencedBy && !isOver && html`<span class="badge neutral">Silenced</span>`}
      </div>
      <p class="muted">${kindAndPlace(spec)} · <${Course} status=${status} />${notified.length > 0 && ` · sent to ${notified.join(", ")}`}</p>
      <p>${sentence(spec.cause ?? "")}</p>
      ${spec.step && !isOver && html`<${Notice} tone="info">${sentence(spec.step)}<//>`}
      ${spec.command && !isOver && html`<${Snippet} text=${spec.command} />`}
      <div class="toolbar">
        <a data-item class="button" href=${hasPage ? objectHref(spec) : href([])}>Open the ${hasPage ? spec.kind : "overview"}</a>
        ${!isOver && !status.silencedBy && mayHere("create", "silences") && html`<${Button} onClick=${() => open(SilenceDialog, { object: spec })}>Silence<//>`}
      </div>
    </article>
  `;
}

/** @param {{silences: any[], open: OpenDialog}} props */
function Silences({ silences, open }) {
  /** @param {any} silence */
  const row = ({ metadata, spec }) => [
    html`<strong>${[kindOf(spec.resource ?? "")?.kind ?? spec.resource, spec.name, spec.reason].filter(Boolean).join(" ") || "Everything"}${spec.namespace && ` in ${spec.namespace}`}</strong>`,
    dateAndTime(unixTime(spec.endTime)),
    spec.comment || null,
    mayHere("delete", "silences") &&
      html`<${Button} onClick=${() => open(EndSilenceDialog, { name: metadata.name })}>End<//>`,
  ];
  return html`
    <${Card} title="Silences" flush aside=${mayHere("create", "silences") && html`<${Button} onClick=${() => open(SilenceDialog)}>Silence all<//>`}>
      ${silences.length ? html`<${PlainTable} label="Silences" titles=${["Alerts of", "Until", "Comment", "Actions"]} rows=${silences.map(row)} />` : html`<p class="card-body muted">Nothing is silenced.</p>`}
    <//>
  `;
}

/** @param {{receivers: any[], heartbeat: boolean, open: OpenDialog}} props */
function Receivers({ receivers, heartbeat, open }) {
  const [title, add, purpose] = heartbeat
    ? [
        "Heartbeat",
        "Add a heartbeat",
        "A cluster that is down cannot send an alert. Have it call an outside service, which notifies you when the calls stop.",
      ]
    : [
        "Receivers",
        "Add a receiver",
        "Alerts can go to mail, Slack, Telegram, ntfy, PagerDuty, a webhook and many other services.",
      ];
  const mayAdd = mayHere("create", "receivers");
  /** @param {any} receiver */
  function row(receiver) {
    const { metadata, spec } = receiver;
    const ready = conditionOf(receiver, "Ready");
    const isPaused = ready?.reason === "ReceiverRestored";
    /** @param {string} verb */
    const button = (verb) =>
      html`<${Button} onClick=${() => open(ReceiverDialog, { verb, name: metadata.name })}>${verb}<//>`;
    return [
      html`<${ObjectLink} resource=${alertResources(namespace.value).receivers} metadata=${metadata} detail=${heartbeat && `Every ${duration(spec.heartbeatSeconds)}`} />`,
      ready?.status === "False"
        ? html`<${HealthCell} health=${isPaused ? "Suspended" : "Degraded"} message=${ready.message} />`
        : html`<${HealthCell} health=${ready ? "Healthy" : "Unknown"} />`,
      html`<div class="toolbar">${mayAdd && button(isPaused ? "Resume" : "Test")}${mayHere("delete", "receivers") && button("Remove")}</div>`,
    ];
  }
  const rows = receivers.filter((receiver) => isHeartbeat(receiver) === heartbeat).map(row);
  return html`
    <${Card} title=${title} flush aside=${mayAdd && html`<${Button} icon="plus" onClick=${() => open(AddReceiverDialog, { heartbeat })}>${add}<//>`}>
      ${rows.length ? html`<${PlainTable} label=${title} titles=${["Name", "Health", "Actions"]} rows=${rows} />` : html`<p class="card-body muted">${purpose}</p>`}
    <//>
  `;
}
