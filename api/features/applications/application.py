"""Find the applications of a namespace, and their objects."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import phrases
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.applications import names
from holdfast.api.features.releases import objects, records
from holdfast.api.features.releases.merge import Tree
from holdfast.api.features.releases.publishing import ReleaseClient, load_objects
from holdfast.api.features.releases.records import ObjectName
from holdfast.api.objects.application_labels import SITES, application_in, holds_variables

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.messages import UnknownObject
    from holdfast.api.meta.v1.meta_pb2 import ObjectMeta

_NAMED_MAX = 10


class Application(NamedTuple):
    """The identity of a site or a Compose project."""

    namespace: str
    name: str
    is_site: bool

    @property
    def selector(self) -> str:
        """The label selector of its objects."""
        return names.site_selector(self.name) if self.is_site else names.project_selector(self.name)

    @property
    def flags(self) -> str:
        """The flags that select it in `holdfast app`."""
        return f"-a {self.name} -n {self.namespace}"

    @property
    def title(self) -> str:
        """Its kind and name, such as "site web"."""
        return f"{'site' if self.is_site else 'project'} {self.name}"

    def releases(self, client: Client) -> ReleaseClient:
        """Return the client for its releases."""
        label = self.name if self.is_site else names.release_label(self.name)
        return ReleaseClient(client, self.namespace, label, self.name)

    async def objects(self, client: Client) -> dict[ObjectName, UnknownObject]:
        """Return its live objects. A site's variables may be in a Secret that was made by hand."""
        found = await load_objects(client, self.namespace, self.selector)
        if self.is_site and (key := ("Secret", names.variables_secret(self.name))) not in found:
            with tolerating(Reason.NOT_FOUND):
                secret: UnknownObject = await client.get(
                    records.resource_of(key[0]), key[1], self.namespace
                )
                if application_of(secret.metadata) is None:
                    found[key] = secret
        return found

    async def trees(self, client: Client) -> dict[ObjectName, Tree]:
        """Return its live objects in the form that releases use."""
        return await asyncio.to_thread(objects.trees_of, await self.objects(client))


def application_of(metadata: ObjectMeta) -> Application | None:
    """Return the application that an object belongs to, or None."""
    found = application_in(metadata.labels)
    return found and Application(metadata.namespace, found[1], is_site=found[0] == SITES)


async def find_all(client: Client, namespace: str) -> list[Application]:
    """Return the applications of a namespace, or of all for "", even if only their data is left."""
    return sorted(await _with_objects(client, namespace) | await with_variables(client, namespace))


async def with_variables(client: Client, namespace: str) -> set[Application]:
    """Return the applications that have variables, if the caller may list Secrets."""
    found = set()
    with tolerating(Reason.FORBIDDEN):
        secrets = await _labelled(client, "Secret", namespace)
        found = {
            application_of(each) for each in secrets if holds_variables(each.name, each.labels)
        }
    return set(filter(None, found))


async def _with_objects(client: Client, namespace: str) -> set[Application]:
    """Return the applications that have workloads or volumes."""
    found = set()
    for kind in (*records.WORKLOADS, records.CLAIM):
        found |= set(map(application_of, await _labelled(client, kind, namespace)))
    return set(filter(None, found))


async def _labelled(client: Client, kind: str, namespace: str) -> list[ObjectMeta]:
    return [
        message.metadata
        for selector in (names.PROJECT_LABEL, f"{names.MANAGED_BY}={names.SITE_MANAGER}")
        for message in (
            await client.list(records.resource_of(kind), namespace, labels=selector)
        ).objects
    ]


async def find(client: Client, namespace: str, name: str = "") -> Application:
    """Return the application of that name, or the only one. Raises ApiError.

    One of which only variables are left counts only if no other matches.
    """
    everything = sorted(await _with_objects(client, namespace))
    if not any(name in ("", each.name) for each in everything):
        everything = sorted({*everything, *await with_variables(client, namespace)})
    matching = [each for each in everything if name in ("", each.name)]
    if len(matching) == 1 or (name and matching):
        return matching[-1]
    listed = phrases.join_first([each.name for each in everything], _NAMED_MAX)
    if matching:
        message = (
            f'the namespace "{namespace}" has several applications: give -a with one of {listed}'
        )
        raise ApiError(Reason.BAD_REQUEST, message)
    message = f'the namespace "{namespace}" has no application' + (f' "{name}"' if name else "")
    hint = f", only {listed}" if listed else ": name another with -n, or see `holdfast app list -A`"
    raise ApiError(Reason.NOT_FOUND, message + hint)
