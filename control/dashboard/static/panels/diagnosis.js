// What `holdfast why` says: the chain from a change to a problem, last log lines, and fixes.
import { restPath } from "../client/discovery.js";
import { useAsync, useCall } from "../client/hooks.js";
import { rest } from "../client/rest.js";
import { may } from "../client/rights.js";
import { objectHref } from "../shell/router.js";
import { CopyButton } from "../ui/controls.js";
import { dateAndTime, plainText, plural, sentence, timeOfDay } from "../ui/format.js";
import { Icon } from "../ui/icons.js";
import { Card } from "../ui/layout.js";
import { html } from "../vendor/core.js";
import { useLogLines } from "./log-lines.js";

const REFRESH_MS = 5_000;
const LOG_LINES = 6;
const LOG_BYTES_MAX = 8_192;
/** A step that does not begin like this begins with a user's name, which keeps its case. */
const ARTICLE = /^(an?|the|its) /;

/** The diagnosis of an object, or nothing if it has no problem. @param {{target: Target}} props */
export function DiagnosisCard({ target }) {
  const { data } = useCall("Planning/Why", target, { refreshMs: REFRESH_MS });
  return (
    data?.troubles.length > 0 &&
    html`<${Card} title="What is wrong"><${Diagnosis} reply=${data} /><//>`
  );
}

/** @param {{reply: WhyReply}} props */
export function Diagnosis({ reply: { chain, troubles, others } }) {
  return html`
    <ol class="chain">
      ${chain.map(
        ({ text, time }) => html`
        <li>
          <span class="chain-mark"><${Icon} name="history" /></span>
          <div class="chain-change"><p>${ARTICLE.test(text) ? sentence(text) : `${text}.`}</p>${time > 0 && html`<time class="muted" title=${dateAndTime(time)}>${timeOfDay(time)}</time>`}</div>
        </li>
      `,
      )}
      ${troubles.map((trouble) => html`<${TroubleSteps} trouble=${trouble} />`)}
    </ol>
    ${others > 0 && html`<p class="muted">Other problems affect ${plural(others, "more pod")}.</p>`}
  `;
}

/** @param {{trouble: Trouble}} props */
function TroubleSteps({ trouble }) {
  const { pods, count, sentences, obstacles, proposals, hints, logs, jobLog } = trouble;
  const unnamed = count - pods.length;
  return html`
    <li>
      <span class="chain-mark bad"><${Icon} name="warning" /></span>
      <div>
        ${sentences.map((text) => html`<p>${sentence(text)}</p>`)}
        ${obstacles.map(
          ({ nodes, reason, names }) => html`
          <p><strong>${plural(nodes, "node")}:</strong> ${reason} <span class="muted">${names.length > 0 && `(${names.join(", ")})`}</span></p>
        `,
        )}
        ${pods.length > 0 && html`<p class="muted chain-pods">${count === 1 ? "Pod" : "Pods"} ${pods.join(", ")}${unnamed > 0 && ` and ${unnamed} more`}</p>`}
      </div>
    </li>
    ${logs.map((log) => may("get", "pods/log", log.namespace, log.pod) && html`<${LastLines} log=${log} />`)}
    ${jobLog && may("get", "pods/log", jobLog.namespace) && html`<${JobLines} log=${jobLog} />`}
    ${[...proposals, ...hints].map(
      ({ text, lines }) => html`
      <li>
        <span class="chain-mark info"><${Icon} name="hint" /></span>
        <div><p>${sentence(text).replace(/\.$/, lines.length ? ":" : ".")}</p>${lines.length > 0 && html`<${Snippet} text=${lines.join("\n")} />`}</div>
      </li>
    `,
    )}
  `;
}

/** A command or a part of a manifest, to be copied. @param {{text: string}} props */
export function Snippet({ text }) {
  return html`<div class="copyable"><pre class="code">${text}</pre><${CopyButton} text=${text} /></div>`;
}

/** @param {{log: ContainerLog}} props */
function LastLines({ log: { namespace, pod, container, previous } }) {
  const target = { resource: "pods", namespace, name: pod };
  const query = new URLSearchParams({
    container,
    previous: `${previous}`,
    tailLines: `${LOG_LINES}`,
    limitBytes: `${LOG_BYTES_MAX}`,
  });
  const path = `${restPath(target)}/log?${query}`;
  const { data, error } = useAsync(path, () => rest(path), 2 * REFRESH_MS);
  if (!data && !error) return null;
  return html`
    <li>
      <span class="chain-mark"><${Icon} name="logs" /></span>
      <div>
        <div class="chain-change"><p>Last log lines of container ${container}</p><a href=${objectHref(target, { tab: "logs" })}>All logs</a></div>
        ${error ? html`<p class="muted">${sentence(error.message)}</p>` : html`<pre class="code">${plainText(data).trimEnd()}</pre>`}
      </div>
    </li>
  `;
}

/** The last lines of a Job whose pods are gone. @param {{log: JobLog}} props */
function JobLines({ log }) {
  const request = { ...log, resource: "jobs.batch", tailLines: LOG_LINES };
  const { lines, error } = useLogLines(request, Infinity);
  if (lines.length === 0 && !error) return null;
  return html`
    <li>
      <span class="chain-mark"><${Icon} name="logs" /></span>
      <div>
        <p>Last log lines of Job ${log.name}</p>
        ${error ? html`<p class="muted">${sentence(error.message)}</p>` : html`<pre class="code">${lines.map((line) => line.text).join("\n")}</pre>`}
      </div>
    </li>
  `;
}
