// The form that deploys an image under a host name, and then the rollout and the URL.
import { useSubmission } from "../actions/confirmation.js";
import { INGRESSES } from "../client/discovery.js";
import { useCall, useLive } from "../client/hooks.js";
import { may } from "../client/rights.js";
import { hello } from "../client/socket.js";
import { DiagnosisCard } from "../panels/diagnosis.js";
import { Rollout } from "../panels/status.js";
import { href, namespace, navigate, objectHref, route } from "../shell/router.js";
import { Button } from "../ui/controls.js";
import { Field, useForm } from "../ui/form.js";
import { Icon } from "../ui/icons.js";
import { Card, PageHeader } from "../ui/layout.js";
import { NoAccess, Warnings, whenLoaded } from "../ui/states.js";
import { HealthBadge, Linked } from "../ui/text.js";
import { html, useState } from "../vendor/core.js";

const DEPLOYMENTS = "deployments.apps";
const REFRESH_MS = 3_000;
/** @type {Record<string, string>} */
const ISSUER_HINTS = {
  "": "Requests and answers are not encrypted.",
  letsencrypt:
    "The host must be reachable from the internet on port 80. You accept the terms of Let's Encrypt.",
  "letsencrypt-staging":
    "For tests: browsers do not trust it. You accept the terms of Let's Encrypt.",
  "cluster-ca": "For internal names. Clients must trust the cluster's own issuer.",
};

const mayDeploy = () => may("create", DEPLOYMENTS, namespace.value);

export function DeployButton() {
  return (
    mayDeploy() &&
    html`<a class="button primary" href=${href(["deploy"])}><${Icon} name="applications" />Deploy an image</a>`
  );
}

export function DeployPage() {
  const [warnings, setWarnings] = useState([]);
  const { name } = route.value.query;
  if (name) return html`<${Deployed} name=${name} warnings=${warnings} />`;
  return html`
    <${PageHeader} title="Deploy an image" crumbs=${[{ text: "Applications", href: href(["applications"]) }]}
      subtitle="This creates a Deployment, a Service and an Ingress, or none of them if one is rejected." />
    ${mayDeploy() === false ? html`<${NoAccess}>You may not create Deployments here. Select another namespace.<//>` : html`<${DeployForm} onWarnings=${setWarnings} />`}
  `;
}

/** @param {{onWarnings: (warnings: string[]) => void}} props */
function DeployForm({ onWarnings }) {
  const {
    values,
    field,
    submit: send,
  } = useForm({
    image: "",
    name: "",
    namespace: namespace.value || "default",
    port: "80",
    replicas: "2",
    host: "",
    issuer: "letsencrypt",
    environment: "",
  });
  /** @type {string[]} */
  const issuers =
    useLive({ action: { verb: "issuers", namespace: values.namespace } }).data?.issuers ??
    [values.issuer].filter(Boolean);
  const namespaces = new Set([...(hello.value?.namespaces ?? []), values.namespace]);
  const { submit, busy, notice } = useSubmission(async () => {
    const numbers = { port: Number(values.port), replicas: Number(values.replicas) };
    const { name, warnings } = await send("deploy", numbers);
    onWarnings(warnings);
    navigate(href(["deploy"], { ns: values.namespace, name }));
  });
  return html`
    <form class="card card-body stack form" novalidate onSubmit=${submit}>
      <${Field} label="Image" ...${field("image")} required placeholder="registry.example/shop:1.0" inputmode="url" />
      <div class="field-pair">
        <${Field} label="Name" ...${field("name")} required placeholder="shop" />
        <${Field} label="Namespace to deploy in" ...${field("namespace")} options=${[...namespaces].map((name) => [name, name])} />
      </div>
      <div class="field-pair">
        <${Field} label="Port" ...${field("port")} required inputmode="numeric" hint="Where the container serves HTTP." />
        <${Field} label="Replicas" ...${field("replicas")} required inputmode="numeric" />
      </div>
      <${Field} label="Host name" ...${field("host")} required placeholder="shop.example.com" inputmode="url" />
      <${Field} label="HTTPS" ...${field("issuer")} hint=${ISSUER_HINTS[values.issuer]}
        options=${[...issuers.map((name) => [name, `Certificate from ${name}`]), ["", "Off"]]} />
      <${Field} label="Environment" ...${field("environment")} rows=${3} placeholder="NAME=value"
        hint="One variable on each line. Whoever may read the Deployment sees them, so put passwords into a Secret." />
      ${notice}
      <div class="toolbar"><${Button} type="submit" variant="primary" busy=${busy}>Deploy<//></div>
    </form>
  `;
}

/** @param {{name: string, warnings: string[]}} props */
function Deployed({ name, warnings }) {
  const target = { resource: DEPLOYMENTS, namespace: namespace.value || "default", name };
  /** @type {import("../client/hooks.js").Loaded<TreeReply>} */
  const tree = useCall("Overview/Tree", target);
  const address = useLive({ action: { verb: "directions", ...target } }, { refreshMs: REFRESH_MS });
  const health = tree.data?.application?.object.health;
  return html`
    <${PageHeader} title=${name} icon=${DEPLOYMENTS} subtitle="Deployment in ${target.namespace}" badge=${health && html`<${HealthBadge} health=${health} />`}>
      <a class="button" href=${objectHref(target)}>Open the application</a>
    <//>
    <${Warnings} warnings=${warnings} />
    ${whenLoaded(tree, ({ application, rollout }) => application && html`<${Rollout} application=${application} status=${rollout || application.object.summary} />`)}
    <${Card} title="Address">${whenLoaded(address, ({ text }) => html`<p class="wrapped"><${Linked} text=${text} /></p>`)}<//>
    ${health === "Degraded" && html`<${DiagnosisCard} target=${target} />`}
    ${health === "Healthy" && html`<${DiagnosisCard} target=${{ ...target, resource: INGRESSES }} />`}
  `;
}
