// The releases of an application: the one that is in progress or has failed, and the list.
import { Button } from "../ui/controls.js";
import { sentence } from "../ui/format.js";
import { Icon } from "../ui/icons.js";
import { EmptyState, Notice } from "../ui/states.js";
import { PlainTable } from "../ui/table.js";
import { Age } from "../ui/text.js";
import { html } from "../vendor/core.js";

/** @type {Record<string, string>} */
const TONES = {
  Queued: "info",
  Resolving: "info",
  Releasing: "info",
  Watching: "info",
  RollingBack: "warning",
  Succeeded: "good",
  Failed: "bad",
};

/** @param {{release: ReleaseRow}} props */
function ReleaseBadge({ release: { status, isFinished } }) {
  return html`<span class="badge ${TONES[status] ?? ""}">${!isFinished && html`<${Icon} name="progressing" />`}${status === "RollingBack" ? "Rolling back" : status}</span>`;
}

/** The newest release, unless it has succeeded. @param {{release?: ReleaseRow}} props */
export function LatestRelease({ release }) {
  if (release?.status === "Failed")
    return html`<${Notice} tone="bad"><strong>Release ${release.number} has failed.</strong> ${sentence(release.failure)}<//>`;
  if (release?.status === "Refused")
    return html`<${Notice} tone="bad"><strong>The release “${release.description}” was refused, and has changed nothing.</strong> ${sentence(release.failure)}<//>`;
  if (!release || release.isFinished) return null;
  return html`
    <section class="card strip" aria-label=${release.number ? "Release in progress" : "Next release"}>
      <span class="tile small ${TONES[release.status]}"><${Icon} name="progressing" /></span>
      <div class="two-lines strip-title" role="status">
        <strong class="wrapped">${release.number ? `Release ${release.number}` : "Next release"}: ${release.description}</strong>
        <span class="muted">${[release.step, release.failure].map(sentence).join(" ")}</span>
      </div>
    </section>
  `;
}

/** @param {{releases: ReleaseRow[], onReturn?: (number: number) => void}} props */
export function ReleaseTable({ releases, onReturn }) {
  if (!releases.length)
    return html`<${EmptyState} icon="history" title="No releases">The next deploy or change makes the first.<//>`;
  /** @param {ReleaseRow} release */
  const row = (release) => [
    html`<span class="row"><strong class="nowrap">Release ${release.number}</strong>${release.isCurrent && html`<span class="badge">Current</span>`}</span>`,
    html`<${ReleaseBadge} release=${release} />`,
    html`<span class="wrapped">${release.description}</span>${release.failure && html`<p class="cell-note muted">${sentence(release.failure)}</p>`}`,
    html`<span class="wrapped">${release.author}</span>`,
    release.commit && html`<code class="wrapped">${release.commit}</code>`,
    html`<${Age} time=${release.created} />`,
    onReturn &&
      release.status === "Succeeded" &&
      !release.isCurrent &&
      html`<${Button} icon="undo" aria-label="Return to release ${release.number}" onClick=${() => onReturn(release.number)}>Return<//>`,
  ];
  const titles = ["Release", "Status", "Description", "Author", "Commit", "Age", "Actions"];
  return html`<${PlainTable} label="Releases" centered titles=${titles} rows=${releases.map(row)} />`;
}
