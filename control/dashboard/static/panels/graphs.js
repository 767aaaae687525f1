// Graphs of the past usage of a workload, a pod or a node.
import { WORKLOADS } from "../client/discovery.js";
import { useCall } from "../client/hooks.js";
import { route, setQuery } from "../shell/router.js";
import { Chart } from "../ui/chart.js";
import { Select, Switch } from "../ui/controls.js";
import { bytes, cores, rounded } from "../ui/format.js";
import { Card } from "../ui/layout.js";
import { EmptyState, Warnings, whenLoaded } from "../ui/states.js";
import { html, useMemo } from "../vendor/core.js";
import { usePeriod } from "./period.js";

const REFRESH_MS = 10_000;
const POINTS_MAX = 180;
const PREVIEW_S = 600;
/** One for each colour. */
const PODS_MAX = 6;
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, power) => 2 ** power);

/**
 * @typedef {object} Graph
 * @property {string} title
 * @property {(value: number) => string} format
 * @property {number[]} [steps]
 * @property {{field: UsageField, label: string, color: string}[]} lines By pod, only the first is drawn.
 */

/** @type {Graph[]} */
const GRAPHS = [
  { title: "CPU", format: cores, lines: [{ field: "cpuCores", label: "", color: "--series-0" }] },
  {
    title: "Memory",
    format: bytes,
    steps: POWERS_OF_TWO,
    lines: [{ field: "memoryBytes", label: "", color: "--series-2" }],
  },
  {
    title: "Requests",
    format: (value) => `${rounded(value)}/s`,
    lines: [
      { field: "requestsS", label: "All", color: "--series-1" },
      { field: "errorsS", label: "Failed", color: "--bad-solid" },
    ],
  },
  {
    title: "Network",
    format: (value) => `${bytes(value)}/s`,
    steps: POWERS_OF_TWO,
    lines: [
      { field: "receivedBytesS", label: "Received", color: "--series-0" },
      { field: "sentBytesS", label: "Sent", color: "--series-3" },
    ],
  },
  {
    title: "Restarts",
    format: rounded,
    steps: POWERS_OF_TWO,
    lines: [{ field: "restarts", label: "", color: "--series-4" }],
  },
];

/**
 * @param {Target} target
 * @param {number} sinceS
 * @param {boolean} sum
 * @returns {import("../client/hooks.js").Loaded<UsageHistoryReply>}
 */
function useUsage(target, sinceS, sum) {
  return useCall(
    "UsageHistory/Query",
    { ...target, sinceS, sum, pointsMax: POINTS_MAX },
    { refreshMs: REFRESH_MS },
  );
}

/** @param {{target: Target}} props */
export function Graphs({ target }) {
  const period = usePeriod("1h");
  const isWorkload = WORKLOADS.includes(target.resource);
  const byPod = isWorkload && route.value.query.by === "pod";
  const loaded = useUsage(target, period.seconds, !byPod);
  return html`
    <div class="toolbar">
      <${Select} ...${period.select} />
      ${isWorkload && html`<${Switch} checked=${byPod} onChange=${(/** @type {boolean} */ on) => setQuery({ by: on ? "pod" : "" })}>By pod<//>`}
      ${byPod && (loaded.data?.items.length ?? 0) > PODS_MAX && html`<span class="muted">The ${PODS_MAX} pods that used the most CPU are shown.</span>`}
    </div>
    ${whenLoaded(loaded, (reply) => {
      const charts = chartsOf(reply, byPod, 170);
      return html`
        <${Warnings} warnings=${reply.warnings} />
        ${
          charts.length
            ? html`<div class="charts">${charts}</div>`
            : html`<${Card}><${EmptyState} icon="graph" title="No usage in this period">The first points appear within a minute after a pod starts.<//><//>`
        }
      `;
    })}
  `;
}

/** The first three graphs, small, or nothing if there is no data. @param {{target: Target}} props */
export function GraphPreview({ target }) {
  const { data } = useUsage(target, PREVIEW_S, true);
  const charts = useMemo(() => data && chartsOf(data, false, 130).slice(0, 3), [data]);
  return charts?.length ? html`<div class="columns">${charts}</div>` : null;
}

/** @param {UsageHistoryReply} reply @param {boolean} byPod @param {number} height */
function chartsOf({ startTime, stepS, items }, byPod, height) {
  /** @param {UsageSeries} item */
  const cpuTime = (item) =>
    item.cpuCores.reduce((/** @type {number} */ sum, point) => sum + (point ?? 0), 0);
  const pods = items
    .toSorted((a, b) => cpuTime(b) - cpuTime(a))
    .slice(0, PODS_MAX)
    .sort((a, b) => a.name.localeCompare(b.name));
  return GRAPHS.flatMap(({ title, format, steps, lines }) => {
    const candidates = byPod
      ? pods.map((pod, index) => ({
          label: pod.name,
          color: `--series-${index}`,
          points: pod[lines[0].field],
        }))
      : lines.map(({ field, label, color }) => ({ label, color, points: items[0]?.[field] ?? [] }));
    const series = candidates.filter(({ points }) => points.length);
    const isQuiet =
      lines[0].field === "restarts" && !series.some(({ points }) => points.some(Boolean));
    if (!series.length || isQuiet) return [];
    const times = series[0].points.map((_, index) => startTime + index * stepS);
    const caption =
      byPod && lines.length > 1 ? `${title} (${lines[0].label.toLowerCase()})` : title;
    return html`<${Chart} key=${title} title=${caption} times=${times} series=${series} format=${format} steps=${steps} height=${height} />`;
  });
}
