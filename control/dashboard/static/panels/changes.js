// The change history: who changed which field of an object, and when.
import { useCall } from "../client/hooks.js";
import { href, navigate, objectHref, route, setQuery } from "../shell/router.js";
import { Button, SearchField, Select } from "../ui/controls.js";
import { dateAndTime, plural, timeOfDay } from "../ui/format.js";
import { Icon } from "../ui/icons.js";
import { Card } from "../ui/layout.js";
import { EmptyState, NoMatches, whenLoaded } from "../ui/states.js";
import { Age } from "../ui/text.js";
import { html, useMemo } from "../vendor/core.js";
import { usePeriod } from "./period.js";

const REFRESH_MS = 5_000;
const PAGE_SIZE = 100;
const RECENT_MAX = 5;
/** @type {Record<string, string>} */
const TONES = { created: "good", changed: "info", deleted: "bad" };

/** @param {{selection: {namespace: string, resource?: string, name?: string, related?: boolean}}} props */
export function ChangeList({ selection }) {
  // `before` has the time and revision of the previous page's last change, so pages do not shift.
  const { q: search = "", before = "" } = route.value.query;
  const [beforeTime, beforeRevision] = before.split("_").map((part) => Number(part) || 0);
  const period = usePeriod("24h");
  const sinceTime = useMemo(() => Date.now() / 1000 - period.seconds, [period.seconds]);
  /** @type {import("../client/hooks.js").Loaded<ChangeHistoryReply>} */
  const loaded = useCall(
    "ChangeHistory/List",
    { ...selection, sinceTime, search, beforeTime, beforeRevision, limit: PAGE_SIZE },
    { identity: JSON.stringify([selection, before]), refreshMs: REFRESH_MS },
  );
  const oldest = loaded.data?.more ? loaded.data.changes.at(-1) : undefined;
  /** @param {string} position */
  function turnTo(position) {
    navigate(href(route.value.path, { ...route.value.query, before: position }));
    document.querySelector("main")?.scrollTo({ top: 0 });
  }
  return html`
    <div class="toolbar">
      <${SearchField} label="Search changes" value=${search} onChange=${(/** @type {string} */ q) => setQuery({ q, before: "" })} />
      <${Select} ...${period.select} />
    </div>
    <${Card} flush>
      ${whenLoaded(
        loaded,
        ({ changes, more, keptSinceTime, incompleteUntilTime }) => html`
          <ol>${changes.map((change) => html`<${Change} change=${change} showNamespace=${!selection.namespace} />`)}</ol>
          ${!changes.length && (search ? html`<${NoMatches} search=${search} />` : html`<${EmptyState} icon="history" title="No changes in this period" />`)}
          ${incompleteUntilTime > sinceTime && html`<p class="card-note">Some changes of the busiest writers before ${dateAndTime(incompleteUntilTime)} were not kept.</p>`}
          ${!more && keptSinceTime > sinceTime && html`<p class="card-note">The history begins at ${dateAndTime(keptSinceTime)}.</p>`}
        `,
      )}
    <//>
    ${
      (before || oldest) &&
      html`
      <div class="row">
        <span class="spacer" />
        <${Button} disabled=${!before} onClick=${() => turnTo("")}>Newest<//>
        <${Button} disabled=${!oldest} onClick=${() => turnTo(`${oldest?.time}_${oldest?.revision}`)}>Older<//>
      </div>
    `
    }
  `;
}

/** @param {{change: ObjectChange, showNamespace: boolean}} props */
function Change({ change, showNamespace }) {
  const {
    time,
    user,
    action,
    kind,
    namespace,
    name,
    fields,
    omittedFields,
    impersonator,
    operation,
  } = change;
  return html`
    <li class="change">
      <time class="muted" title=${dateAndTime(time)}>${timeOfDay(time)}</time>
      <span><span class="badge ${TONES[action] ?? ""}">${action}</span></span>
      <div>
        <div class="change-title">
          <span class="muted">${kind}</span>
          <a data-item href=${objectHref(change)}>${showNamespace && namespace && `${namespace}/`}${name}</a>
          <span class="muted">by</span><span>${user}</span>
          ${impersonator && html`<span class="muted">(impersonated by ${impersonator})</span>`}
          ${operation && html`<span class="badge">${operation}</span>`}
          <span class="spacer" />
          <span class="muted"><${Age} time=${time} suffix=" ago" /></span>
        </div>
        ${fields.map((field) => html`<${Field} field=${field} />`)}
        ${omittedFields > 0 && html`<p class="muted">and ${plural(omittedFields, "more field")}</p>`}
      </div>
    </li>
  `;
}

/** @param {{field: FieldChange}} props */
function Field({ field: { path, before, after, redacted } }) {
  /** @param {string} value */
  const shown = (value) => (redacted ? "(secret)" : value || '""');
  return html`
    <div class="change-field mono">
      <span class="muted">${path}</span>
      ${before !== undefined && html`<del>${shown(before)}</del>`}
      ${before !== undefined && after !== undefined && html`<${Icon} name="arrow" />`}
      ${after !== undefined && html`<ins>${shown(after)}</ins>`}
    </div>
  `;
}

/** @param {{namespace: string}} props */
export function RecentChanges({ namespace }) {
  /** @type {import("../client/hooks.js").Loaded<ChangeHistoryReply>} */
  const loaded = useCall(
    "ChangeHistory/List",
    { namespace, limit: RECENT_MAX },
    { refreshMs: REFRESH_MS },
  );
  return html`
    <${Card} title="Recent changes" aside=${html`<a href=${href(["changes"])}>All changes</a>`} flush>
      ${whenLoaded(
        loaded,
        ({ changes }) => html`
        <div class="recent">
          ${changes.map(
            (change) => html`
            <a href=${objectHref(change, { tab: "history" })}>
              <span class="dot ${TONES[change.action] ?? ""}" />
              <span class="two-lines spacer">
                <span class="truncate">${change.kind} <strong>${change.name}</strong></span>
                <span class="muted truncate">${change.fields[0]?.path} ${change.action} by ${change.user}</span>
              </span>
              <span class="muted"><${Age} time=${change.time} /></span>
            </a>
          `,
          )}
        </div>
        ${!changes.length && html`<${EmptyState} icon="history" title="No recent changes" />`}
      `,
      )}
    <//>
  `;
}
