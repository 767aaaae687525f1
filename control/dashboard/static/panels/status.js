// The progress of an application's rollout, and the state of its objectives and autoscalers.
import { useLive } from "../client/hooks.js";
import { objectHref } from "../shell/router.js";
import { count, sentence } from "../ui/format.js";
import { Icon } from "../ui/icons.js";
import { Bar } from "../ui/layout.js";
import { HealthBadge, healthStyle } from "../ui/text.js";
import { html } from "../vendor/core.js";

/** @param {{application: ApplicationSummary, status: string}} props */
export function Rollout({ application: { object, desiredPods, updatedPods, readyPods }, status }) {
  const tone = object.health === "Degraded" ? "bad" : "info";
  return html`
    <section class="card strip" aria-label="Rollout">
      <span class="tile small ${tone}"><${Icon} name="progressing" /></span>
      <div class="two-lines strip-title"><strong>Rollout</strong><span class="muted">${sentence(status)}</span></div>
      <${Figure} name="Updated" value="${updatedPods} of ${desiredPods}"><${Bar} value=${updatedPods} total=${desiredPods} /><//>
      <${Figure} name="Ready" value="${readyPods} of ${desiredPods}"><${Bar} value=${readyPods} total=${desiredPods} tone="good" /><//>
    </section>
  `;
}

/** A ServiceLevelObjective or an autoscaler. @param {{scaler: ObjectHealth}} props */
export function Scaler({ scaler }) {
  const { resource, namespace, name, kind, health, summary } = scaler;
  const isObjective = kind === "ServiceLevelObjective";
  const { spec = {}, status = {} } =
    useLive({ object: { resource, namespace, name } }).data?.object ?? {};
  const budget = status.errorBudgetRemaining;
  return html`
    <section class="card strip" aria-label="${kind} ${name}">
      <span class="tile small ${healthStyle(health).tone}"><${Icon} name=${resource} /></span>
      <div class="two-lines strip-title">
        <span class="row"><a href=${objectHref(scaler)}><strong>${isObjective ? "Objective" : "Autoscaler"} ${name}</strong></a><${HealthBadge} health=${health} /></span>
        <span class="muted">${summary}</span>
      </div>
      ${
        isObjective
          ? html`
          <${Figure} name="Good requests" value=${status.attainment} goal=${spec.percent} />
          <${Figure} name="Latency" value=${status.latency} goal=${spec.latency} />
          <${Figure} name="Requests" value=${status.requests && count(Number(status.requests))} />
          <${Figure} name="Cost" value=${status.cost} goal=${spec.cost} />
          <${Figure} name="Error budget left" value=${budget}>
            <${Bar} value=${Math.max(parseFloat(budget), 0)} total=${100} tone=${healthStyle(health).tone} />
          <//>`
          : html`
          <${Figure} name="Replicas" value=${status.currentReplicas} />
          <${Figure} name="Range" value=${spec.maxReplicas && `${spec.minReplicas ?? 1} to ${spec.maxReplicas}`} />`
      }
    </section>
  `;
}

/** @param {{name: string, value?: string | number, goal?: string, children?: Markup}} props */
function Figure({ name, value, goal, children }) {
  if (value === undefined) return null;
  return html`
    <div class="strip-figure">
      <span class="muted">${name}</span>
      <span class="row"><strong>${value}</strong>${goal && html`<span class="muted">goal ${goal}</span>`}${children}</span>
    </div>
  `;
}
