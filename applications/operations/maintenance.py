"""Show an application's visitors the gateway's maintenance page.

The gateway reads an annotation of each Ingress. The Application remembers which services are in
maintenance, so that an Ingress which a later release creates is in maintenance from its start.
Every coroutine raises ApiError.
"""

from __future__ import annotations

import ipaddress
import json
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress import classes
from holdfast.api.rpc.v1.applications_pb2 import ReportedHost
from holdfast.applications.model import names
from holdfast.applications.model.kinds import APPLICATIONS
from holdfast.applications.model.maintenance_marks import ALL, SERVICES, label_of, marked
from holdfast.applications.operations import operations, services

if TYPE_CHECKING:
    from holdfast.api.networking.v1.networking_pb2 import Ingress
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.services import DeployedService

ALLOWED_MAX = 50
_IS_ON, _ALLOW = gateway.MAINTENANCE_ANNOTATION, gateway.MAINTENANCE_ALLOW_ANNOTATION


def hosts_of(
    ingresses: Sequence[Ingress], deployed: Sequence[DeployedService]
) -> list[ReportedHost]:
    """Return the hosts of an application. One with several Ingresses may appear in both states."""
    from holdfast.api.features.gateway.ingress.annotations import parse_options

    by_label = {names.label_value(each.name): each.name for each in deployed}
    found: dict[tuple[str, str, bool], ReportedHost] = {}
    for ingress in sorted(ingresses, key=lambda each: each.metadata.name):
        rule, label = parse_options(ingress).rule, label_of(ingress)
        service, is_on = by_label.get(label, label), rule.HasField("maintenance")
        for host in (each.host for each in ingress.spec.rules if each.host):
            url = operations.url_of(ingress, host)
            served = ReportedHost(
                host=host,
                service=service,
                url=url,
                is_in_maintenance=is_on,
                allowed=rule.maintenance.exempt_sources,
            )
            found.setdefault((host, service, is_on), served)
    return [*found.values()]


async def switch(
    application: ApplicationClient,
    wanted: Sequence[str] = (),
    *,
    is_on: bool,
    allowed: Sequence[str] = (),
) -> list[ReportedHost]:
    """Begin or end the maintenance of the named services, or of all, and return their hosts.

    Visitors from the `allowed` addresses and ranges are served as usual.
    """
    _check_ranges(allowed)
    await application.running()
    client, namespace = application.client, application.namespace
    deployed, ingresses = await services.list_all(application), await _ingresses(application)
    chosen = services.select(application, deployed, wanted) if wanted else []
    labels = {names.label_value(each.name) for each in chosen}
    served = {label_of(each) for each in ingresses}
    for service in (each for each in chosen if names.label_value(each.name) not in served):
        raise ApiError(Reason.BAD_REQUEST, f"{service.name} has no hosts")
    if is_on:
        if not ingresses:
            raise ApiError(Reason.BAD_REQUEST, f"the {application.title} has no hosts")
        await _check_served(application, ingresses)
        for ingress in (each for each in ingresses if not wanted or label_of(each) in labels):
            _check_opened(application, ingress)
    stored = await client.get(APPLICATIONS, application.object_name, namespace)
    before = marked(stored)
    if is_on:
        after = {ALL} if ALL in before or not wanted else before | labels
    else:
        after = (served if ALL in before else before) - labels if wanted else set()
    ranges = ",".join(allowed) or None
    marks = {SERVICES: ",".join(sorted(after)) or None}
    marks |= {_ALLOW: ranges} if is_on or not after else {}
    await client.patch(APPLICATIONS, application.object_name, namespace, "merge", _patch(marks))
    # A release may have created another one before the Application said so.
    changed, body = [], _patch({_IS_ON: "true" if is_on else None, _ALLOW: ranges})
    for ingress in await _ingresses(application):
        if not wanted or label_of(ingress) in labels:
            with tolerating(Reason.NOT_FOUND):
                name = ingress.metadata.name
                changed.append(
                    await client.patch(classes.INGRESSES, name, namespace, "merge", body)
                )
    return hosts_of(changed, deployed)


async def _ingresses(application: ApplicationClient) -> list[Ingress]:
    return [*(await application.objects(("Ingress",))).values()]


async def _check_served(application: ApplicationClient, ingresses: Sequence[Ingress]) -> None:
    """Raise ApiError unless the built-in gateway serves all of these Ingresses.

    Another controller would ignore the annotation, and go on serving the application.
    """
    with tolerating(Reason.FORBIDDEN):
        own = classes.served_classes(
            (await application.client.list(classes.INGRESS_CLASSES)).objects
        )
        for ingress in (each for each in ingresses if not own.serves(each)):
            message = f"the built-in gateway does not serve ingress/{ingress.metadata.name}"
            raise ApiError(Reason.BAD_REQUEST, f"{message}, and only it has a maintenance page")


def _check_opened(application: ApplicationClient, ingress: Ingress) -> None:
    """Raise ApiError for an Ingress whose service serves HTTPS itself.

    The gateway cannot answer on a connection that it passes on unopened.
    """
    from holdfast.api.features.gateway.ingress.annotations import parse_options

    if parse_options(ingress).passthrough:
        service = label_of(ingress)
        raise ApiError(
            Reason.BAD_REQUEST,
            f"{service} serves HTTPS itself, so the gateway cannot show its visitors a page. To"
            f" keep them out: holdfast app stop {service} {application.flags}",
        )


def _check_ranges(allowed: Sequence[str]) -> None:
    if len(allowed) > ALLOWED_MAX:
        raise ApiError(Reason.BAD_REQUEST, f"allow at most {ALLOWED_MAX} addresses and ranges")
    for text in allowed:
        try:
            ipaddress.ip_network(text, strict=False)
        except ValueError:
            message = f'"{text}" is not an address or a range, such as 192.0.2.7 or 192.0.2.0/24'
            raise ApiError(Reason.BAD_REQUEST, message) from None


def _patch(annotations: Mapping[str, str | None]) -> bytes:
    return json.dumps({"metadata": {"annotations": annotations}}).encode()
