// The form that deploys an image under a host name, as `holdfast deploy --image` does.
import { ENVIRONMENT_HINT, released } from "../actions/applications.js";
import { useSubmission } from "../actions/confirmation.js";
import { mayRelease } from "../client/applications.js";
import { useLive } from "../client/hooks.js";
import { hello } from "../client/socket.js";
import { href, namespace, navigate, objectHref } from "../shell/router.js";
import { Button } from "../ui/controls.js";
import { Field, useForm } from "../ui/form.js";
import { Icon } from "../ui/icons.js";
import { PageHeader } from "../ui/layout.js";
import { NoAccess } from "../ui/states.js";
import { html } from "../vendor/core.js";

/** @type {Record<string, string>} */
const ISSUER_HINTS = {
  "": "Requests and answers are not encrypted.",
  letsencrypt:
    "The host must be reachable from the internet on port 80. You accept the terms of Let's Encrypt.",
  "letsencrypt-staging":
    "For tests: browsers do not trust it. You accept the terms of Let's Encrypt.",
  "cluster-ca": "For internal names. Clients must trust the cluster's own issuer.",
};

const mayDeploy = () => mayRelease(namespace.value);

export function DeployButton() {
  return (
    mayDeploy() &&
    html`<a class="button primary" href=${href(["deploy"])}><${Icon} name="applications" />Deploy an image</a>`
  );
}

export function DeployPage() {
  return html`
    <${PageHeader} title="Deploy an image" crumbs=${[{ text: "Applications", href: href(["applications"]) }]}
      subtitle="This makes the first release of a new site. It never changes one that exists." />
    ${mayDeploy() === false ? html`<${NoAccess}>You may not create Deployments and Secrets here. Select another namespace.<//>` : html`<${DeployForm} />`}
  `;
}

function DeployForm() {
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
    const reply = await send("deploy", numbers);
    const site = { resource: "sites", namespace: values.namespace, name: reply.name };
    released(site, reply);
    navigate(objectHref(site, { ns: values.namespace }));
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
        hint="${ENVIRONMENT_HINT} They are kept in a Secret." />
      ${notice}
      <div class="toolbar"><${Button} type="submit" variant="primary" busy=${busy}>Deploy<//></div>
    </form>
  `;
}
