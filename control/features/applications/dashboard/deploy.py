"""Make a new site from an image, as `holdfast deploy --image` does."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api import names
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.applications import operations
from holdfast.api.features.applications.application import Application
from holdfast.api.features.compose.context import ConvertOptions
from holdfast.api.features.compose.drafts import DraftOptions
from holdfast.api.features.compose.sites import NO_ISSUER, Site
from holdfast.api.features.gateway import exposure, gateway
from holdfast.api.objects.application_labels import holds_variables
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.forms import blaming, check_fields, form_error
from holdfast.control.dashboard.viewer import DashboardViewer, Send
from holdfast.control.features.applications.dashboard import requests
from holdfast.control.features.gateway.dashboard import hosts

if TYPE_CHECKING:
    from holdfast.api.features.releases.changes import LiveTrees

REPLICAS_MAX = 1000


async def deploy(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Make the first release of a site. It never changes one that exists. Raises ApiError."""
    values, warnings, problem = await requests.read_environment(fields)
    site = _parse(fields, values, problem)
    if await exposure.needs_built_in_class(viewer.client):
        site = replace(site, ingress_class=gateway.CLASS_NAME)
    application = Application(site.namespace, site.name, is_site=True)
    describe, target = partial(_describe_new, site), ConvertOptions(site.namespace)
    drafter = operations.deploying(viewer.client, describe, application, target, DraftOptions())

    def find_problems() -> dict[str, str]:
        host, issuer = site.host or "", "" if site.issuer == NO_ISSUER else site.issuer or ""
        return {
            "host": hosts.host_conflict(viewer.cache, site.namespace, host),
            "issuer": hosts.issuer_problem(viewer.cache, issuer, host),
        }

    try:
        with blaming("namespace", Reason.NOT_FOUND):
            reply = await requests.release(
                viewer, application, drafter, warnings=warnings, find_problems=find_problems
            )
    except ApiError as error:
        if error.reason is not Reason.ALREADY_EXISTS:
            raise
        problem = "an application, or an object that it would need, already exists with this name"
        raise form_error({"name": problem}, error.reason) from None
    await send(reply)


def _describe_new(site: Site, live: LiveTrees) -> Site:
    """Raise ApiError if the site has objects, other than the variables that a removal has kept."""
    if not all(
        kind == "Secret" and holds_variables(name, tree["metadata"].get("labels", {}))
        for (kind, name), tree in live.items()
    ):
        raise ApiError(Reason.ALREADY_EXISTS, f'the site "{site.name}" already exists')
    return site


def _parse(fields: JsonFields, values: dict[str, bytes], environment_problem: str) -> Site:
    """Raise one ApiError for all invalid fields."""
    namespace, name, image, host, issuer = (
        fields.text(key).strip() for key in ("namespace", "name", "image", "host", "issuer")
    )
    host, port, replicas = host.lower(), fields.tree.get("port", 0), fields.tree.get("replicas", 1)
    check_fields(
        image="" if len(image.split()) == 1 else "must be one image, such as nginx:1.27",
        name=names.service(name) if name else "a name is required",
        namespace=names.label(namespace),
        port=_number_problem(port, 65535),
        replicas=_number_problem(replicas, REPLICAS_MAX),
        host="" if exposure.is_host(host) else "must be a DNS name, such as shop.example.com",
        issuer=issuer and names.label_value(issuer),
        environment=environment_problem,
    )
    return Site(
        name=name,
        namespace=namespace,
        image=image,
        host=host,
        issuer=issuer or NO_ISSUER,
        port=port,
        health_path=None,
        replicas=replicas,
        variables=values or None,
    )


def _number_problem(value: object, highest: int) -> str:
    is_valid = type(value) is int and 1 <= value <= highest
    return "" if is_valid else f"must be a whole number from 1 to {highest}"
