"""Delete all that belongs to an application, but its data only if asked (I14)."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import names as name_rules
from holdfast.api.bulk import claim_users
from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.applications.application import Application, application_of
from holdfast.api.features.compose import copies, names
from holdfast.api.features.gateway.gateway import ISSUER_ANNOTATION
from holdfast.api.features.images import images
from holdfast.api.features.releases import objects, records
from holdfast.api.features.releases.publishing import POLL_S
from holdfast.api.features.releases.records import CLAIM, WORKLOADS, ObjectName
from holdfast.api.objects import applysets

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.messages import UnknownObject
    from holdfast.api.meta.v1.meta_pb2 import ObjectMeta

STOP_S = 120.0
"""How long to wait for the pods to stop. Images that are still in use then expire by themselves."""

_Objects = Mapping[ObjectName, "UnknownObject"]


class KeptData(NamedTuple):
    """What stays of a removed application."""

    claims: list[str]
    has_variables: bool


async def remove(
    client: Client, application: Application, report: Callable[[str], None], *, with_data: bool
) -> KeptData:
    """Delete an application, and `with_data` also its claims and variables. Raises ApiError.

    `report` gets each deleted object, such as "deployment/web". A claim that something else mounts
    always stays. While any claim stays, so do the variables, because its data may be unreadable
    without a password among them. After an interruption, another call continues.
    """
    namespace, found = application.namespace, await application.objects(client)
    await application.releases(client).forget()  # An unfinished one would create objects again.
    lent = {
        claim
        for user in await claim_users.find(client, namespace)
        if not _is_own(user.pod_metadata, application, found)
        if application_of(user.metadata) != application
        for claim in user.claims
    }
    kept = sorted(name for kind, name in found if kind == CLAIM and (name in lent or not with_data))
    keeps_data = bool(kept) or not with_data
    variables = {key for key in found if keeps_data and _has_variables(key)}
    spared = {(CLAIM, name) for name in kept} | variables
    # Requests stop first. `find` needs a workload or a claim, so those go last.
    order = {"Ingress": 0, **dict.fromkeys(WORKLOADS, 2), CLAIM: 3}
    doomed = [*(found.keys() - spared), *_certificates(found)]
    for kind, name in sorted(doomed, key=lambda key: (order.get(key[0], 1), key)):
        with tolerating(Reason.NOT_FOUND):
            uid = found[kind, name].metadata.uid if (kind, name) in found else ""
            await client.delete(records.resource_of(kind), name, namespace, uid=uid)
            report(f"{kind.lower()}/{name}")
    if not application.is_site:
        parent = applysets.id_of(
            names.object_name("compose", application.name), namespace, "ConfigMap"
        )
        await client.delete_collection("configmaps", namespace, labels=f"{applysets.ID}={parent}")
        await client.delete_collection("pods", namespace, labels=application.selector)
    has_stopped = await _await_stop(client, application, found)
    if has_stopped and not keeps_data:
        with tolerating(Reason.NOT_FOUND):
            policy = copies.egress_policy(application.name)
            await client.delete(records.resource_of("NetworkPolicy"), policy, namespace)
    await _delete_images(client, namespace, {*_repositories(application, found)}, report)
    return KeptData(kept, bool(variables))


def _is_own(pod: ObjectMeta, application: Application, found: _Objects) -> bool:
    if not application.is_site:
        return application_of(pod) == application
    label = pod.labels.get(names.SITE_LABEL, "")
    return label == application.name or ("Deployment", label) in found


def _has_variables(key: ObjectName) -> bool:
    return key[0] == "Secret" and key[1].endswith(names.variables_secret(""))


def _certificates(found: _Objects) -> Iterator[ObjectName]:
    """Yield the Secrets that an issuer has filled for the application's own Ingresses."""
    for (kind, name), message in found.items():
        is_issued = kind == "Ingress" and ISSUER_ANNOTATION in message.metadata.annotations
        if is_issued and any(entry.secretName == f"{name}-tls" for entry in message.spec.tls):
            yield "Secret", f"{name}-tls"


def _repositories(application: Application, found: _Objects) -> Iterator[str]:
    """Yield the repositories into which `deploy` and `compose up` build for the application."""
    if application.is_site:
        yield name_rules.STORED_IMAGES + application.name
        return
    for message in found.values():
        for container in objects.containers_of(objects.tree_of(message)):
            if container["image"].startswith(names.PUSHED_IMAGE_PREFIX):
                yield name_rules.image_repository(container["image"])


async def _await_stop(client: Client, application: Application, found: _Objects) -> bool:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(STOP_S):
            while True:
                pods = (await client.list("pods", application.namespace)).objects
                if not any(_is_own(pod.metadata, application, found) for pod in pods):
                    return True
                await asyncio.sleep(POLL_S)
    return False


async def _delete_images(
    client: Client, namespace: str, repositories: set[str], report: Callable[[str], None]
) -> None:
    """Delete the builds. The API server refuses that for one which something else uses."""
    if not repositories:
        return
    for stored in (await client.list(images.RESOURCE, namespace)).objects:
        repository, _, tag = stored.spec.image.rpartition(":")
        if repository in repositories and re.fullmatch("[0-9a-f]{12}", tag):
            with tolerating(Reason.NOT_FOUND, Reason.FORBIDDEN, Reason.CONFLICT):
                await client.delete(images.RESOURCE, stored.metadata.name, namespace)
                report(f"image {stored.spec.image}")
