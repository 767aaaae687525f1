// A one-off command, shell or task of an application: its Job's state, and its output or terminal.
import { restPath } from "../client/discovery.js";
import { useCall, useLive } from "../client/hooks.js";
import { rest } from "../client/rest.js";
import { may } from "../client/rights.js";
import { navigate, objectHref } from "../shell/router.js";
import { PodTerminal } from "../terminal/panel.js";
import { Button } from "../ui/controls.js";
import { sentence } from "../ui/format.js";
import { Loading, Notice, whenLoaded } from "../ui/states.js";
import { toast } from "../ui/toasts.js";
import { html, useRef, useState } from "../vendor/core.js";
import { DiagnosisCard } from "./diagnosis.js";
import { LogViewer } from "./logs.js";

const JOBS = "jobs.batch";
/** @type {Record<string, string>} */
const TONES = { Running: "info", Complete: "good", Failed: "bad" };

/** @param {{status: string}} props */
export function RunBadge({ status }) {
  return html`<span class="badge ${TONES[status] ?? ""}">${status}</span>`;
}

/** @param {{application: Target, name: string}} props */
export function RunPanel({ application, name }) {
  const target = { resource: JOBS, namespace: application.namespace, name };
  /** @type {import("../client/hooks.js").Loaded<LiveObject>} */
  const live = useLive({ object: target });
  // The output stays on the screen after the Job has been deleted.
  const exists = Boolean(live.data?.object);
  const last = useRef(/** @type {any} */ (null));
  const job = (last.current = live.data?.object ?? last.current);
  /** @type {TreeReply | undefined} */
  const tree = useCall("Overview/Tree", exists ? target : null).data;
  const isShell = job?.spec.template.spec.containers[0].tty;
  /** @type {{type: string, status: string, message?: string}[]} */
  const conditions = job?.status?.conditions ?? [];
  const condition = conditions.find(({ type, status }) => type in TONES && status === "True");
  const end = condition?.type;
  const termination = useTermination(tree, job?.spec.template.spec.containers[0].name);
  const [isEnding, setEnding] = useState(false);
  const back = objectHref(application);
  async function stop() {
    setEnding(true);
    const body = { propagationPolicy: "Background" };
    await rest(restPath(target), { method: "DELETE", body }).then(
      () => navigate(back),
      (error) => toast(sentence(error.message), "bad"),
    );
    setEnding(false);
  }
  return html`
    <div class="toolbar">
      <a class="button" href=${back}>Back</a>
      <a href=${objectHref(target)}><strong>Job ${name}</strong></a>
      ${job && html`<span role="status"><${RunBadge} status=${end ?? (exists ? "Running" : "Deleted")} /></span>`}
      <span class="spacer" />
      ${exists && !end && may("delete", JOBS, target.namespace, name) && html`<${Button} icon="close" busy=${isEnding} onClick=${stop}>End now<//>`}
    </div>
    ${!end && tree?.application?.object.health === "Degraded" && html`<${DiagnosisCard} target=${target} />`}
    ${end === "Failed" && html`<${Failure} termination=${termination} condition=${condition} />`}
    ${live.data && !job && html`<${Notice} tone="info">This run has ended, and was deleted. Its output stays for as long as its node keeps the log.<//>`}
    ${whenLoaded(live, () =>
      isShell
        ? html`<${Shell} tree=${tree} />`
        : html`<${LogViewer} target=${target} ifEmpty=${end ? "The command has written nothing." : !exists && "It has written nothing, or its log is no longer kept."} />`,
    )}
  `;
}

/**
 * Return how a Job's container has ended in one of its pods, also after that pod is gone.
 * @param {TreeReply | undefined} tree
 * @param {string} container
 */
function useTermination(tree, container) {
  const pod = tree?.items.find(({ object }) => object.resource === "pods")?.object;
  const target = pod && { resource: "pods", namespace: pod.namespace, name: pod.name };
  const statuses = useLive(target ? { object: target } : null).data?.object?.status
    ?.containerStatuses;
  const status = statuses?.find((/** @type {any} */ { name }) => name === container);
  const last = useRef(/** @type {any} */ (undefined));
  return (last.current =
    status?.state?.terminated ?? status?.lastState?.terminated ?? last.current);
}

/** @param {{termination?: any, condition: any}} props A container's end, and the Job's condition. */
function Failure({ termination, condition }) {
  const { exitCode, reason, message = "" } = termination ?? {};
  let [title, detail] = [`The command has ended with exit code ${exitCode}.`, message];
  if (reason === "OOMKilled") detail = "it was killed because it ran out of memory";
  else if (reason === "StartError") title = "The command could not be started.";
  if (!exitCode || condition.reason === "DeadlineExceeded")
    [title, detail] = ["The run has failed.", condition.message ?? ""];
  return html`<${Notice} tone="bad"><strong>${title}</strong> <span class="wrapped">${sentence(detail)}</span><//>`;
}

/** @param {{tree?: TreeReply}} props */
function Shell({ tree }) {
  const first = useRef(/** @type {Target | undefined} */ (undefined));
  first.current ??= tree?.items.find(({ object }) => object.resource === "pods")?.object;
  const { namespace = "", name = "" } = first.current ?? {};
  const target = { resource: "pods", namespace, name };
  /** @type {import("../client/hooks.js").Loaded<LiveObject>} */
  const live = useLive(name ? { object: target } : null);
  if (!name) return html`<${Loading} />`;
  return html`<${PodTerminal} attaches target=${target} pod=${live.data?.object} error=${live.error} />`;
}
