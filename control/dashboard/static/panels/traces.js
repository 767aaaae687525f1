// The steps that followed from a change, as a waterfall.
import { useCall } from "../client/hooks.js";
import { route, setQuery } from "../shell/router.js";
import { CopyButton, Select } from "../ui/controls.js";
import { milliseconds, plural, timeOfDay } from "../ui/format.js";
import { Card } from "../ui/layout.js";
import { EmptyState, Notice, Warnings, whenLoaded } from "../ui/states.js";
import { html } from "../vendor/core.js";

const REFRESH_MS = 3_000;
const TRACES_MAX = 10;
const INDENT_PX = 14;
const COLORS = 4;

/** @param {{target: Target}} props */
export function Traces({ target }) {
  /** @type {import("../client/hooks.js").Loaded<TracesReply>} */
  const loaded = useCall(
    "Traces/List",
    { ...target, limit: TRACES_MAX },
    { refreshMs: REFRESH_MS },
  );
  return whenLoaded(loaded, ({ traces, warnings }) => {
    if (!traces.length)
      return html`<${Warnings} warnings=${warnings} /><${Card}><${EmptyState} icon="trace" title="No traces">The next change is traced here, from the API write to the ready pod.<//><//>`;
    const wanted = route.value.query.trace;
    const trace = traces.find(({ traceId }) => traceId === wanted) ?? traces[0];
    const options = traces.map(({ traceId, startTime, spans }) => [
      traceId,
      `${timeOfDay(startTime)} ${spans[0]?.name ?? ""}`,
    ]);
    return html`
      ${wanted && wanted !== trace.traceId && html`<${Notice}>The trace of this link is no longer kept. This is the latest one.<//>`}
      <div class="toolbar">
        <${Select} label="Change" icon="trace" value=${trace.traceId} options=${options} onChange=${(/** @type {string} */ id) => setQuery({ trace: id })} />
        <span class="spacer" />
        <code class="muted">${trace.traceId}</code>
        <${CopyButton} text=${trace.traceId} label="Copy the trace ID" />
      </div>
      <${Warnings} warnings=${warnings} />
      <${Waterfall} trace=${trace} />
    `;
  });
}

/** @param {{trace: ChangeTrace}} props */
function Waterfall({ trace: { spans, omittedPods } }) {
  const totalMs = Math.max(1, ...spans.map(({ startMs, durationMs }) => startMs + durationMs));
  const objects = new Map(spans.map(({ spanId, object }) => [spanId, object]));
  /** @type {Map<string, number>} */
  const depths = new Map();
  for (const { spanId, parentId } of spans) depths.set(spanId, (depths.get(parentId) ?? -1) + 1);
  return html`
    <${Card} flush>
      <table class="table waterfall" aria-label="Trace">
        <thead>
          <tr>
            <th scope="col">Step</th><th scope="col">Start</th><th scope="col">Duration</th>
            <th scope="col"><span class="waterfall-axis">${[0, 0.5, 1].map((share) => html`<span>${milliseconds(share * totalMs)}</span>`)}</span></th>
          </tr>
        </thead>
        <tbody>${spans.map((span) => html`<${SpanRow} key=${span.spanId} span=${span} parentObject=${objects.get(span.parentId)} depth=${depths.get(span.spanId)} totalMs=${totalMs} />`)}</tbody>
      </table>
      ${omittedPods > 0 && html`<p class="card-note">The steps of ${plural(omittedPods, "more pod")} are left out.</p>`}
    <//>
  `;
}

/** @param {{span: TraceSpan, parentObject?: string, depth: number, totalMs: number}} props */
function SpanRow({
  span: { name, object, startMs, durationMs, error, unfinished, attributes },
  parentObject,
  depth,
  totalMs,
}) {
  const bar = {
    left: `${(100 * startMs) / totalMs}%`,
    width: `${(100 * durationMs) / totalMs}%`,
    color: error ? "var(--bad-solid)" : `var(--series-${depth % COLORS})`,
  };
  return html`
    <tr title=${[`${name} ${object}`, ...Object.entries(attributes).map((pair) => pair.join(": "))].join("\n")}>
      <td>
        <div style=${{ paddingLeft: `${depth * INDENT_PX}px` }}>
          <div class="truncate">${name} <span class="muted">${[object !== parentObject && object, attributes["holdfast.detail"]].filter(Boolean).join(" · ")}</span></div>
          ${error && html`<div class="bad toned wrapped">${error}</div>`}
        </div>
      </td>
      <td class="muted">${milliseconds(startMs)}</td>
      <td>${unfinished && "> "}${milliseconds(durationMs)}</td>
      <td><span class="waterfall-track"><span class=${unfinished ? "unfinished" : ""} style=${bar} /></span></td>
    </tr>
  `;
}
