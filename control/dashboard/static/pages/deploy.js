// The form that deploys an image under a host name, as `holdfast deploy --image` does.
import { ENVIRONMENT_HINT, IssuerField, released } from "../actions/applications.js";
import { useSubmission } from "../actions/confirmation.js";
import { mayRelease } from "../client/applications.js";
import { hello } from "../client/socket.js";
import { href, namespace, navigate, objectHref } from "../shell/router.js";
import { Button } from "../ui/controls.js";
import { Field, useForm } from "../ui/form.js";
import { Icon } from "../ui/icons.js";
import { PageHeader } from "../ui/layout.js";
import { NoAccess } from "../ui/states.js";
import { toast } from "../ui/toasts.js";
import { html } from "../vendor/core.js";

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
      subtitle="This makes the first release of a new site. To change one that exists, choose “Edit” on its page." />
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
  const namespaces = new Set([...(hello.value?.namespaces ?? []), values.namespace]);
  const { submit, busy, notice, isShown } = useSubmission(async () => {
    const numbers = { port: Number(values.port), replicas: Number(values.replicas) };
    const reply = await send("deploy", numbers);
    const site = { resource: "sites", namespace: values.namespace, name: reply.name };
    const result = released(site, reply);
    if (isShown()) navigate(objectHref(site, { ns: values.namespace }));
    else toast(`${site.name}: ${result}`);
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
      <${IssuerField} namespace=${values.namespace} field=${field("issuer")} />
      <${Field} label="Environment" ...${field("environment")} rows=${3} placeholder="NAME=value"
        hint="${ENVIRONMENT_HINT} They are kept in a Secret." />
      ${notice}
      <div class="toolbar"><${Button} type="submit" variant="primary" busy=${busy}>Deploy<//><span class="muted" role="status">${busy && "Pulling the image…"}</span></div>
    </form>
  `;
}
