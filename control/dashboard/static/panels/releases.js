// The releases of an application: the one that is in progress or has failed, and the list.
import { may } from "../client/rights.js";
import { objectHref } from "../shell/router.js";
import { Button } from "../ui/controls.js";
import { sentence } from "../ui/format.js";
import { Icon } from "../ui/icons.js";
import { EmptyState, Notice } from "../ui/states.js";
import { PlainTable } from "../ui/table.js";
import { Age } from "../ui/text.js";
import { html } from "../vendor/core.js";
import { useLogLines } from "./log-lines.js";
import { LogViewer } from "./logs.js";

const LAST_LINES = 6;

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

/** @typedef {{target: Target, release: ReleaseRow}} ReleaseProps */

/** @param {ReleaseProps} props */
const hasLog = ({ target, release }) =>
  Boolean(release.failedPods) && may("get", "pods/log", target.namespace);
/** @param {ReleaseProps} props */
const logHref = ({ target, release }) => objectHref(target, { release: String(release.number) });
/** @param {ReleaseProps} props */
const failedPods = ({ target, release }) => ({
  namespace: target.namespace,
  labelSelector: release.failedPods,
});

/** @param {{release: ReleaseRow, children?: Markup}} props */
function FailureNotice({ release, children }) {
  return html`<${Notice} tone="bad"><strong>Release ${release.number} has failed.</strong> ${sentence(release.failure)} ${children}<//>`;
}

/** The end of the log of a release's failed pods, which a rollback has deleted. @param {ReleaseProps} props */
function LastLines(props) {
  const request = { ...failedPods(props), ...props.release.crashLog, tailLines: LAST_LINES };
  const { lines } = useLogLines(request, Infinity);
  return (
    lines.length > 0 &&
    html`
    <div class="stack last-lines">
      <pre class="code output" tabindex="0" role="region" aria-label="Last log lines">${lines.map(({ text }) => text).join("\n")}</pre>
      <a class="underlined" href=${logHref(props)}>The whole log</a>
    </div>
  `
  );
}

/** Why a release has failed, and the log of its pods. @param {{target: Target, release?: ReleaseRow}} props */
export function ReleaseLog({ target, release }) {
  return html`
    <div class="toolbar"><a class="button" href=${objectHref(target, { tab: "releases" })}>Back</a></div>
    ${
      release?.failedPods
        ? html`
        <${FailureNotice} release=${release} />
        <${LogViewer} target=${failedPods({ target, release })} ifEmpty="Its pods have written nothing, or their logs are no longer kept." />`
        : html`<${Notice} tone="info">This release has no failed pods, or is no longer kept.<//>`
    }
  `;
}

/**
 * The newest release, unless it has succeeded.
 * @param {{target: Target, release?: ReleaseRow, children?: Markup}} props The children offer a way
 *   to correct it.
 */
export function LatestRelease({ target, release, children }) {
  if (release?.status === "Failed")
    return html`<${FailureNotice} release=${release}>${children}${hasLog({ target, release }) && html`<${LastLines} target=${target} release=${release} />`}<//>`;
  if (release?.status === "Refused")
    return html`<${Notice} tone="bad"><strong>The release “${release.description}” was refused, and has changed nothing.</strong> ${sentence(release.failure)} ${children}<//>`;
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

/** @param {{target: Target, releases: ReleaseRow[], onReturn?: (number: number) => void}} props */
export function ReleaseTable({ target, releases, onReturn }) {
  if (!releases.length)
    return html`<${EmptyState} icon="history" title="No releases">The next deploy or change makes the first.<//>`;
  /** @param {ReleaseRow} release */
  const row = (release) => [
    html`<span class="row"><strong class="nowrap">Release ${release.number}</strong>${release.isCurrent && html`<span class="badge">Current</span>`}${release.undoneBy > 0 && html`<span class="badge">Undone</span>`}</span>`,
    html`<${ReleaseBadge} release=${release} />`,
    html`<span class="wrapped">${release.description}</span>${release.failure && html`<p class="cell-note muted">${sentence(release.failure)}</p>`}`,
    html`<span class="wrapped">${release.author}</span>`,
    release.commit && html`<code class="wrapped">${release.commit}</code>`,
    html`<${Age} time=${release.created} />`,
    hasLog({ target, release })
      ? html`<a class="button" aria-label="Log of release ${release.number}" href=${logHref({ target, release })}><${Icon} name="logs" />Log</a>`
      : onReturn &&
        release.hasServed &&
        !release.isCurrent &&
        html`<${Button} icon="undo" aria-label="Return to release ${release.number}" onClick=${() => onReturn(release.number)}>Return<//>`,
  ];
  const titles = ["Release", "Status", "Description", "Author", "Commit", "Age", "Actions"];
  return html`<${PlainTable} label="Releases" centered titles=${titles} rows=${releases.map(row)} />`;
}
