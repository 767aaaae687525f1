// The services of a site or a Compose project, with the buttons that control them.
import { RunTaskDialog } from "../actions/applications.js";
import { LifecycleDialog, ScaleServiceDialog } from "../actions/lifecycle.js";
import { mayRelease } from "../client/applications.js";
import { may } from "../client/rights.js";
import { objectHref } from "../shell/router.js";
import { Button } from "../ui/controls.js";
import { Icon } from "../ui/icons.js";
import { Card } from "../ui/layout.js";
import { EmptyState } from "../ui/states.js";
import { PlainTable } from "../ui/table.js";
import { HealthBadge } from "../ui/text.js";
import { html } from "../vendor/core.js";

const ROLES = ["Web", "Worker", "Scheduled task", "Database", "Service", "Job"];

/** @param {import("../pages/project.js").PartProps & {services: ApplicationSummary[]}} props */
export function Services({ target: { namespace }, summary, open, services }) {
  const described = new Map(summary.services.map((service) => [service.name, service]));
  const rank = (/** @type {string} */ name) =>
    ROLES.indexOf(described.get(name)?.role ?? "Service");
  const mayControl = mayRelease(namespace) && may("patch", "deployments.apps", namespace);
  const mayRun = mayRelease(namespace) && may("create", "jobs.batch", namespace);

  /** @param {ObjectHealth} object */
  function buttons({ name, kind }) {
    const service = described.get(name);
    if (!service || kind === "Job") return null;
    /** @param {string} verb @param {Function} dialog @param {object} [props] */
    const button = (verb, dialog, props = { verb, service }) =>
      html`<${Button} aria-label="${verb}: ${name}" onClick=${() => open(dialog, props)}>${verb}<//>`;
    const isTask = kind === "CronJob";
    return html`
      <div class="toolbar">
        ${isTask && mayRun && button("Run now", RunTaskDialog, { service: name })}
        ${!isTask && mayControl && !service.isStopped && button("Restart", LifecycleDialog)}
        ${!isTask && mayControl && button("Scale", ScaleServiceDialog)}
        ${mayControl && button(service.isStopped ? "Start" : "Stop", LifecycleDialog)}
      </div>
    `;
  }
  const hasActions = mayControl || mayRun;
  const rows = services
    .toSorted(
      ({ object: a }, { object: b }) => rank(a.name) - rank(b.name) || a.name.localeCompare(b.name),
    )
    .map(({ object, images }) => {
      const { role = object.kind, isStopped } = described.get(object.name) ?? {};
      return [
        html`
          <a class="row named" data-item href=${objectHref(object)}>
            <span class="tile small"><${Icon} name=${role === "Database" ? "statefulsets" : object.resource} /></span>
            <span class="two-lines"><strong class="wrapped">${object.name}</strong><span class="muted">${role}</span></span>
          </a>
        `,
        html`<${HealthBadge} health=${object.health} />`,
        isStopped && object.health === "Suspended" ? "Stopped" : object.summary,
        html`<code class="muted wrapped">${images.join("\n")}</code>`,
        ...(hasActions ? [buttons(object)] : []),
      ];
    });

  const controlled = summary.services.filter(({ role }) => role !== "Job");
  const verbs = [
    controlled.some(({ replicas }) => replicas > 0) && "Restart",
    controlled.some(({ isStopped }) => !isStopped) && "Stop",
    controlled.some(({ isStopped }) => isStopped) && "Start",
  ];
  const aside =
    mayControl &&
    controlled.length > 1 &&
    html`<div class="toolbar">${verbs.map((verb) => verb && html`<${Button} variant="quiet" onClick=${() => open(LifecycleDialog, { verb })}>${verb} all<//>`)}</div>`;
  const titles = ["Service", "Health", "State", "Image", ...(hasActions ? ["Actions"] : [])];
  return html`
    <div class="services">
      <${Card} title="Services" aside=${aside} flush>
        ${
          summary.services.length
            ? html`<${PlainTable} label="Services" centered titles=${titles} rows=${rows} />`
            : html`<${EmptyState} icon="applications" title="No services">Deploy the application to use its volumes and variables, or remove it with its data.<//>`
        }
      <//>
    </div>
  `;
}
