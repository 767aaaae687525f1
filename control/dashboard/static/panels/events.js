// The Events of an object and of those that belong to it, the newest first.
import { useAsync } from "../client/hooks.js";
import { rest } from "../client/rest.js";
import { unixTime } from "../ui/format.js";
import { Card } from "../ui/layout.js";
import { EmptyState, whenLoaded } from "../ui/states.js";
import { PlainTable } from "../ui/table.js";
import { Age, Status } from "../ui/text.js";
import { html } from "../vendor/core.js";

const REFRESH_MS = 5_000;
const OBJECTS_MAX = 12;
const EVENTS_MAX = 200;

/** @typedef {{kind: string, namespace: string, name: string}} Subject */

/** @param {Subject} subject @returns {Promise<any[]>} */
async function eventsOf({ kind, namespace, name }) {
  const escaped = name.replace(/[\\,=]/g, "\\$&");
  const query = new URLSearchParams({
    fieldSelector: `involvedObject.kind=${kind},involvedObject.name=${escaped}`,
    limit: String(EVENTS_MAX),
  });
  const scope = namespace && `/namespaces/${encodeURIComponent(namespace)}`;
  return (await rest(`/api/v1${scope}/events?${query}`)).items ?? [];
}

/** @param {any} event */
function lastSeen({ series, lastTimestamp, eventTime, metadata }) {
  return unixTime(
    series?.lastObservedTime ?? lastTimestamp ?? eventTime ?? metadata.creationTimestamp,
  );
}

/** @param {{target: Subject, related?: Subject[]}} props */
export function EventList({ target, related = [] }) {
  const others = related.filter(
    ({ kind, name, namespace }) =>
      namespace === target.namespace && (kind !== target.kind || name !== target.name),
  );
  const subjects = [target, ...others].slice(0, OBJECTS_MAX);
  const loaded = useAsync(
    subjects.map(({ name }) => name).join(),
    () => Promise.all(subjects.map(eventsOf)),
    REFRESH_MS,
  );
  return html`
    <${Card} flush>
      ${whenLoaded(loaded, (lists) => {
        const events = lists
          .flat()
          .sort((a, b) => lastSeen(b) - lastSeen(a))
          .slice(0, EVENTS_MAX);
        if (!events.length) return html`<${EmptyState} icon="events" title="No recent events" />`;
        const rows = events.map((event) => {
          const times = event.series?.count ?? event.count;
          return [
            html`<span class="muted"><${Age} time=${lastSeen(event)} suffix=" ago" /></span>`,
            html`<${Status} status=${event.type ?? "Normal"} />`,
            event.reason,
            html`<span class="nowrap"><span class="muted">${event.involvedObject.kind}</span> ${event.involvedObject.name}</span>`,
            html`<div class="wrapped">${event.message} ${times > 1 && html`<span class="muted nowrap">(${times} times)</span>`}</div>`,
          ];
        });
        return html`<${PlainTable} label="Events" titles=${["Last seen", "Type", "Reason", "Object", "Message"]} rows=${rows} />`;
      })}
      ${others.length >= OBJECTS_MAX && html`<p class="card-note">These are the events of the first ${OBJECTS_MAX} objects of the application.</p>`}
    <//>
  `;
}
