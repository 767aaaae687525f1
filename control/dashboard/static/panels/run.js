// A one-off command, shell or task of an application: its Job's state, and its output or terminal.
import { restPath } from "../client/discovery.js";
import { useCall, useLive } from "../client/hooks.js";
import { rest } from "../client/rest.js";
import { may } from "../client/rights.js";
import { navigate, objectHref } from "../shell/router.js";
import { PodTerminal } from "../terminal/panel.js";
import { Button } from "../ui/controls.js";
import { sentence } from "../ui/format.js";
import { Card } from "../ui/layout.js";
import { EmptyState, Loading, whenLoaded } from "../ui/states.js";
import { toast } from "../ui/toasts.js";
import { html, useRef } from "../vendor/core.js";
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
  /** @type {{type: string, status: string}[]} */
  const conditions = job?.status?.conditions ?? [];
  const end = conditions.find(({ type, status }) => type in TONES && status === "True")?.type;
  const back = objectHref(application);
  const stop = () =>
    rest(restPath(target), { method: "DELETE", body: { propagationPolicy: "Background" } }).then(
      () => navigate(back),
      (error) => toast(sentence(error.message), "bad"),
    );
  return html`
    <div class="toolbar">
      <a class="button" href=${back}>Back</a>
      <a href=${objectHref(target)}><strong>Job ${name}</strong></a>
      ${job && html`<span role="status"><${RunBadge} status=${end ?? (exists ? "Running" : "Deleted")} /></span>`}
      <span class="spacer" />
      ${exists && !end && may("delete", JOBS, target.namespace, name) && html`<${Button} icon="close" onClick=${stop}>End now<//>`}
    </div>
    ${!end && tree?.application?.object.health === "Degraded" && html`<${DiagnosisCard} target=${target} />`}
    ${whenLoaded(live, () => {
      if (!job)
        return html`<${Card}><${EmptyState} icon="jobs" title="This run has ended, and was deleted" /><//>`;
      return isShell ? html`<${Shell} tree=${tree} />` : html`<${LogViewer} target=${target} />`;
    })}
  `;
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
