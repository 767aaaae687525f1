"""Make a new site from an image, or correct its settings, as `holdfast deploy --image` does."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from holdfast.api.applications.v1.applications_pb2 import ReleaseOptions
from holdfast.api.bulk import lookups
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.gateway import exposure
from holdfast.api.values import names
from holdfast.applications.compose.description import SiteFlags, describe_site
from holdfast.applications.compose.known_values import KnownValues
from holdfast.applications.compose.site_values import SiteValues
from holdfast.applications.compose.value_rule import ValueAnswer
from holdfast.applications.controller.dashboard import requests
from holdfast.applications.model import descriptions, layouts, records
from holdfast.applications.model.descriptions import NO_ISSUER, Description
from holdfast.applications.operations import operations, variables
from holdfast.applications.operations.client import ApplicationClient
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.forms import blaming, check_fields, form_error
from holdfast.control.dashboard.viewer import DashboardViewer, Send
from holdfast.control.features.gateway.dashboard import hosts

PULL_S = 900.0
"""How long the form waits for its image. A refusal leaves no site, so only the form can mend it."""
_NAMESAKES = ("Deployment", "Service", "Ingress")
"""The kinds of the objects that have a site's own name."""


async def deploy(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Deploy a site that is new or was removed. It never changes one that runs. Raises ApiError."""
    values, warnings, problem = await requests.read_environment(fields)
    site = _parse(fields, values, problem)
    application = await requests.locate_for(viewer, site.namespace, layouts.site(site.name))

    def find_problems() -> dict[str, str]:
        host, issuer = site.host or "", "" if site.issuer == NO_ISSUER else site.issuer or ""
        return {
            "host": hosts.host_conflict(viewer.cache, site.namespace, host),
            "issuer": hosts.issuer_problem(viewer.cache, issuer, host),
        }

    try:
        await _check_unused(application)
        previous = await operations.latest_description(application)
        stored = (await variables.read_stored(application)).values
        description, remarks = await asyncio.to_thread(_describe, site, previous, stored)
        options = ReleaseOptions(
            allowHostRemoval=True, forceReplicas=True, keptSettings=site.omitted
        )
        with blaming("namespace", Reason.NOT_FOUND):
            reply = await requests.release(
                viewer,
                application,
                operations.describing(description, options),
                warnings=[*warnings, *remarks],
                find_problems=find_problems,
                turn_s=PULL_S,
            )
    except ApiError as error:
        if error.reason is not Reason.ALREADY_EXISTS:
            raise
        problem = "an application, or an object that it would need, already exists with this name"
        raise form_error({"name": problem}, error.reason) from None
    await send(reply)


def _describe(
    site: SiteFlags, previous: Description | None, stored: Mapping[str, bytes]
) -> tuple[Description, list[str]]:
    """Describe a site whose form's variables are stored, beside those that its removal has kept."""
    if site.variables is None:
        return describe_site(site, previous)
    known = KnownValues(stored, answer=ValueAnswer.REPLACE, disputed=site.variables)
    values = SiteValues(known, previous, "the form", site.variables, only_sets=True)
    return values.describe(site, previous)


async def edit(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Release a site with another `image`, `port` or `issuer`. Raises ApiError.

    A field that is absent keeps its value, so the form does not take back somebody else's release.
    """
    application, _ = await requests.load(viewer, fields)
    if application.layout.has_file:
        raise ApiError(Reason.BAD_REQUEST, "a project's images and ports are in its Compose file")
    if (previous := await operations.latest_description(application)) is None:
        raise ApiError(Reason.NOT_FOUND, f"the {application.title} has no release: deploy it")
    given, web = fields.tree, descriptions.service_of(previous.spec, application.name)
    image = fields.text("image").strip() if "image" in given else web.image
    issuer = fields.text("issuer").strip()
    check_fields(
        image=_image_problem(image),
        port=_number_problem(given["port"], 65535) if "port" in given else "",
        issuer=issuer and names.label_value(issuer),
    )
    site = SiteFlags(
        name=application.name,
        namespace=application.namespace,
        image=image,
        port=given.get("port"),
        issuer=(issuer or NO_ISSUER) if "issuer" in given else None,
    )
    description, warnings = await asyncio.to_thread(describe_site, site, previous)

    def find_problems() -> dict[str, str]:
        served = descriptions.hosts_of(description, site.name).hosts
        problems = (hosts.issuer_problem(viewer.cache, issuer, host) for host in served)
        return {"issuer": next(filter(None, problems), "")}

    options = ReleaseOptions(keptSettings=site.omitted)
    request = operations.describing(description, options)
    await send(
        await requests.release(
            viewer, application, request, warnings=warnings, find_problems=find_problems
        )
    )


async def _check_unused(application: ApplicationClient) -> None:
    """Raise ApiError if the name is in use, other than for what the site's removal has kept."""
    is_deploying = not all(map(records.is_finished, await application.releases()))
    keys = [application.key_of((kind, application.name)) for kind in _NAMESAKES]
    if is_deploying or await lookups.get_existing(application.client, keys):
        raise ApiError(Reason.ALREADY_EXISTS, f'"{application.name}" already exists')


def _parse(fields: JsonFields, values: dict[str, bytes], environment_problem: str) -> SiteFlags:
    """Raise one ApiError for all invalid fields."""
    namespace, name, image, host, issuer = (
        fields.text(key).strip() for key in ("namespace", "name", "image", "host", "issuer")
    )
    host, port, replicas = host.lower(), fields.tree.get("port", 0), fields.tree.get("replicas", 1)
    check_fields(
        image=_image_problem(image),
        name=names.service(name) if name else "a name is required",
        namespace=names.label(namespace),
        port=_number_problem(port, 65535),
        replicas=_number_problem(replicas, requests.REPLICAS_MAX),
        host="" if exposure.is_host(host) else "must be a DNS name, such as shop.example.com",
        issuer=issuer and names.label_value(issuer),
        environment=environment_problem,
    )
    return SiteFlags(
        name=name,
        namespace=namespace,
        image=image,
        host=host,
        issuer=issuer or NO_ISSUER,
        port=port,
        replicas=replicas,
        variables=values or None,
    )


def _image_problem(image: str) -> str:
    return "" if len(image.split()) == 1 else "must be one image, such as nginx:1.27"


def _number_problem(value: object, highest: int) -> str:
    is_valid = type(value) is int and 1 <= value <= highest
    return "" if is_valid else f"must be a whole number from 1 to {highest}"
