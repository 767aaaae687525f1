"""Deploy an image under a host name, as `create deployment` and `expose --host` do."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api import codec, kinds, names
from holdfast.api.bulk.calls import write_together
from holdfast.api.bulk.pending_references import PendingObject, correct_warnings
from holdfast.api.client.events import Write, WriteVerb
from holdfast.api.errors import Reason
from holdfast.api.features.gateway import exposure, gateway
from holdfast.api.features.gateway.ingress import claims
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.objects import skeletons
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.forms import blaming, check_fields
from holdfast.control.dashboard.viewer import FIELD_MANAGER, DashboardViewer, Send
from holdfast.control.features.gateway.certificates import issuers
from holdfast.control.features.gateway.ingress_claims import stored_claimants

if TYPE_CHECKING:
    from holdfast.control.controllers.reconcile import ClusterView

REPLICAS_MAX = 1000
ENVIRONMENT_CHARACTERS_MAX = 32 << 10


class _Form(NamedTuple):
    """The valid fields of the form."""

    namespace: str
    name: str
    image: str
    host: str
    issuer: str
    """Empty for plain HTTP."""
    port: int
    replicas: int
    environment: dict[str, str]


async def deploy(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Create the Deployment, the Service and the Ingress in one transaction. Raises ApiError."""
    form, client = _parse(fields), viewer.client.managed_by(FIELD_MANAGER)
    writes = _writes(form, await exposure.needs_built_in_class(client))
    pending = [
        PendingObject(kinds.by_resource(write.resource), form.namespace, write.message)
        for write in writes
    ]
    warnings: list[str] = []
    with blaming("name", Reason.ALREADY_EXISTS), blaming("namespace", Reason.NOT_FOUND):
        # Only a user who may create the Ingress learns who has its host.
        await write_together(client, writes, dry_run=True)
        check_fields(
            host=_host_conflict(viewer.cache, form), issuer=_issuer_problem(viewer.cache, form)
        )
        client.warned = warnings.append
        correct_warnings(client, pending)
        await write_together(client, writes)
    await send({"name": form.name, "warnings": warnings})


async def list_issuers(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the issuers' names to a user who could name them in an Ingress."""
    may_use = viewer.may("create", INGRESSES, fields.text("namespace"))
    await send({"issuers": issuers.issuer_names(viewer.cache) if may_use else None})


async def send_directions(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send how to reach an Ingress. Raises ApiError."""
    name, namespace = fields.required_text("name"), fields.required_text("namespace")
    await send({"text": exposure.directions(await viewer.client.get(INGRESSES, name, namespace))})


def _parse(fields: JsonFields) -> _Form:
    """Raise one ApiError for all invalid fields."""
    namespace, name, image, host, issuer = (
        fields.text(key).strip() for key in ("namespace", "name", "image", "host", "issuer")
    )
    host, port, replicas = host.lower(), fields.tree.get("port", 0), fields.tree.get("replicas", 1)
    environment, problem = _parse_environment(
        fields.text("environment", ENVIRONMENT_CHARACTERS_MAX)
    )
    check_fields(
        image="" if len(image.split()) == 1 else "must be one image, such as nginx:1.27",
        name=names.service(name) if name else "a name is required",
        namespace=names.label(namespace),
        port=_number_problem(port, 65535),
        replicas=_number_problem(replicas, REPLICAS_MAX),
        host="" if exposure.is_host(host) else "must be a DNS name, such as shop.example.com",
        environment=problem,
    )
    return _Form(namespace, name, image, host, issuer, port, replicas, environment)


def _number_problem(value: object, highest: int) -> str:
    is_valid = type(value) is int and 1 <= value <= highest
    return "" if is_valid else f"must be a whole number from 1 to {highest}"


def _parse_environment(text: str) -> tuple[dict[str, str], str]:
    """Return the variables, or else a problem. It quotes no value, which may be a secret."""
    variables: dict[str, str] = {}
    for number, line in enumerate(text.removeprefix("\ufeff").split("\n"), 1):
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        name, equals, value = line.lstrip().removesuffix("\r").partition("=")
        if not equals or name.split() != [name] or names.env(name):
            return {}, f"line {number} is not NAME=value"
        if name in variables:
            return {}, f"line {number} sets {name} again"
        variables[name] = value
    return variables, ""


def _writes(form: _Form, needs_class: bool) -> list[Write]:
    def creation(tree: dict[str, Any]) -> Write:
        tree["metadata"]["namespace"] = form.namespace
        kind, message = codec.decode_object(tree)
        return Write(WriteVerb.CREATE, kind.resource, message)

    deployment = creation(
        skeletons.deployment(form.name, [form.image], form.replicas, form.port, [])
    )
    [container] = deployment.message.spec.template.spec.containers
    if names.label(container.name):  # It comes from the image, and the form has no field for it.
        container.name = form.name
    for name, value in form.environment.items():
        container.env.add(name=name, value=value)
    labels = dict(deployment.message.metadata.labels)
    service = creation(skeletons.service(form.name, labels, [{"port": form.port}], "ClusterIP"))
    service.message.metadata.labels.update(labels)
    ingress = creation(
        exposure.ingress_for(service.message, form.port, form.host, "/", form.issuer)
    )
    if needs_class:
        ingress.message.spec.ingressClassName = gateway.CLASS_NAME
    return [deployment, service, ingress]


def _host_conflict(view: ClusterView, form: _Form) -> str:
    """Return why an older Ingress would get the requests instead, or ""."""
    lookup = stored_claimants(view)
    if (owner := claims.host_owner(lookup, form.host)) is None:
        return ""
    if not owner.admits(form.namespace):
        return f'this host belongs to the namespace "{owner.namespace}"'
    rivals = lookup(claims.IngressClaim(claims.ClaimType.PATH, form.host, "Prefix", ""))
    is_taken = any(owner.admits(rival.namespace) for rival in rivals)
    return "another Ingress already serves this host" if is_taken else ""


def _issuer_problem(view: ClusterView, form: _Form) -> str:
    try:
        is_acme = form.issuer and issuers.find_issuer(view, form.issuer).is_acme
    except issuers.IssuerSettingsError as error:
        return str(error)
    return "this issuer cannot certify a wildcard" if is_acme and "*" in form.host else ""
