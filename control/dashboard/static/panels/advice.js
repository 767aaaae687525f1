// The resource requests that would fit a workload's real usage.
import { useCall } from "../client/hooks.js";
import { bytes, cores, duration, sentence } from "../ui/format.js";
import { Card } from "../ui/layout.js";
import { EmptyState, whenLoaded } from "../ui/states.js";
import { PlainTable } from "../ui/table.js";
import { html } from "../vendor/core.js";
import { Snippet } from "./diagnosis.js";

const REFRESH_MS = 60_000;
const TITLES = ["Container", "Requested", "Used", "Suggested requests", "Observed for"];

/** @param {CpuAndMemory | undefined} amounts */
function amountsText(amounts) {
  const { cpuMillis, memoryBytes } = amounts ?? {};
  return (
    [cpuMillis && `${cores(cpuMillis / 1000)} CPU`, memoryBytes && bytes(memoryBytes)]
      .filter(Boolean)
      .join(", ") || "–"
  );
}

/** @param {{target: Target}} props */
export function Advice({ target }) {
  /** @type {import("../client/hooks.js").Loaded<UsageAdviceReply>} */
  const loaded = useCall("UsageHistory/Advise", target, { refreshMs: REFRESH_MS });
  const aside = html`<span class="muted">From the 90th percentile of CPU and the peak of memory</span>`;
  return html`
    <${Card} title="Advice" aside=${aside} flush>
      ${whenLoaded(loaded, ({ items }) => {
        const containers = items.flatMap((item) => item.containers);
        if (!containers.length) return html`<${EmptyState} icon="hint" title="No advice yet" />`;
        const rows = containers.map(({ name, requests, used, suggestedRequests, observedS }) => [
          html`<strong>${name}</strong>`,
          ...[requests, used, suggestedRequests].map(amountsText),
          duration(observedS),
        ]);
        return html`
          <${PlainTable} label="Advice" titles=${TITLES} rows=${rows} />
          ${containers.map(
            ({ name, notes, command }) =>
              (notes.length > 0 || command) &&
              html`
            <div class="card-note">
              ${notes.map((note) => html`<p><strong>${name}:</strong> ${sentence(note)}</p>`)}
              ${command && html`<${Snippet} text=${command} />`}
            </div>
          `,
          )}
        `;
      })}
    <//>
  `;
}
