"""Find an application, read its releases and objects, and request a release.

The leader carries a release out, so a client that disappears after `submit` changes nothing about
its result. A control node runs this for the dashboard, so compression uses a thread.
Every function raises ApiError.
"""

from __future__ import annotations

import asyncio
import os
import shlex
from collections.abc import AsyncGenerator, Callable, Collection, Iterable
from contextlib import aclosing
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from holdfast.api.applications.v1.applications_pb2 import (
    Application,
    ApplicationRelease,
    ApplicationReleaseSpec,
    ApplicationSpec,
    ApplicationValues,
)
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.client.events import EventType
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.objects.application_labels import application_in, holds_variables
from holdfast.api.release import why_no_deploy
from holdfast.applications.model import layouts, names, ownership
from holdfast.applications.model.kinds import APPLICATIONS, RELEASES
from holdfast.applications.model.layouts import ApplicationLayout
from holdfast.applications.model.names import API_VERSIONS, CLAIM, WORKLOADS, ObjectName
from holdfast.applications.model.requests import ReleaseRequest as ReleaseRequest
from holdfast.applications.model.requests import choose_object_name
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Secret
    from holdfast.api.messages import UnknownObject
    from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
    from holdfast.api.podsecurity.namespace_policy import NamespacePolicy
    from holdfast.api.rpc.v1.applications_pb2 import ReleasePlanReply
    from holdfast.applications.model.observation import ObservedApplication
    from holdfast.applications.model.records import ReleaseBasis

TRANSIENT = (Reason.UNAVAILABLE, Reason.TIMEOUT)
"""The errors of a read while the cluster elects a leader."""
RETRY_S = 0.25
"""The pause before a watch that has ended begins again."""
PLAN_S = 180.0
"""How long a dry run may take, including its wait for those of others."""
_NAMED_MAX = 10


@dataclass(frozen=True, slots=True)
class ApplicationClient:
    """A client for one site or Compose project, which need not exist. `locate` returns one."""

    client: Client
    namespace: str
    layout: ApplicationLayout
    object_name: str
    """The name of its Application, or the one that its first release will give to that."""
    stored: Application | None = None
    """Its Application when it was located. Volumes and variables may be there without one."""
    environment: str = ""
    """The name of the Compose file's environment that the user has selected, if any."""
    context: str = ""
    """The kubeconfig's context, if a flag or that environment names one. Advice must repeat it."""

    @property
    def name(self) -> str:
        """The name in the labels and names of its objects."""
        return self.layout.name

    @property
    def selector(self) -> str:
        """The label selector of its objects."""
        return ",".join(map("=".join, self.layout.labels.items()))

    @property
    def flags(self) -> str:
        """The flags that select it in `holdfast app`."""
        return f"-a {self.name} {self.namespace_flags}"

    @property
    def namespace_flags(self) -> str:
        """The flags that select its cluster and namespace in any command."""
        context = f" --context {shlex.quote(self.context)}" if self.context else ""
        return f"-n {self.namespace}{context}"

    @property
    def title(self) -> str:
        """Its kind and name, such as "site web"."""
        return self.layout.title

    @property
    def identity(self) -> ApplicationSpec:
        """A spec with only its name and layout."""
        return ApplicationSpec(name=self.name, layout=self.layout.kind)

    @property
    def release_selector(self) -> str:
        """The field selector of its releases."""
        return f"spec.application={self.object_name}"

    def is_named_by(self, metadata: ObjectMeta) -> bool:
        """Return whether the labels of an object or a pod say that it is the application's."""
        return application_in(metadata.labels) == self.layout.owner

    def key_of(self, name: ObjectName) -> BulkKey:
        """Return the key of one of its objects."""
        return BulkKey(names.RESOURCES[name[0]], self.namespace, name[1])

    async def labelled(self, resource: str) -> list[Any]:
        """Return the objects of a resource that have its labels."""
        return (await self.client.list(resource, self.namespace, labels=self.selector)).objects

    async def objects(
        self, kinds: Collection[str] = API_VERSIONS
    ) -> dict[ObjectName, UnknownObject]:
        """Return its live objects, without those that have only inherited its labels."""
        listings = await asyncio.gather(*(self.labelled(names.RESOURCES[k]) for k in kinds))
        found = {
            (kind, message.metadata.name): message
            for kind, listing in zip(kinds, listings, strict=True)
            for message in listing
        }
        variables = ownership.variables_key(self.identity, self.name)
        if self.layout.variables_holder and "Secret" in kinds and variables not in found:
            found |= await self._existing([variables])
        return {
            key: message
            for key, message in found.items()
            if ownership.is_own(self.identity, key, message)
        }

    async def releases(self) -> list[ApplicationRelease]:
        """Return all its releases, including those that have no number."""
        listed = await self.client.list(RELEASES, self.namespace, fields=self.release_selector)
        return listed.objects

    async def history(self) -> list[ApplicationRelease]:
        """Return the releases that have a number, oldest first."""
        from holdfast.applications.model import records

        return records.history(await self.releases())

    def follow(self) -> AsyncGenerator[list[ApplicationRelease]]:
        """Yield the result of `releases` at once, and after each change."""
        return follow_list(self.client, RELEASES, self.namespace, fields=self.release_selector)

    async def running(self) -> ApplicationRelease:
        """Return the release that is in effect. Its status has the spec and the overrides."""
        from holdfast.applications.model import records

        current = None if self.stored is None else records.in_effect(await self.history())
        if current is None:
            await self.check_changeable()
            message = f"the {self.title} has no release yet: deploy it first"
            raise ApiError(Reason.NOT_FOUND, message)
        return current

    async def secrets(self, wanted: Iterable[str]) -> dict[str, Secret]:
        """Return those of some Secrets that exist, by name."""
        from holdfast.api.bulk import lookups

        keys = [BulkKey("secrets", self.namespace, name) for name in dict.fromkeys(wanted)]
        found = await lookups.get_existing(self.client, keys)
        return {key.name: secret for key, secret in found.items()}

    async def basis(
        self, request: ApplicationReleaseSpec, history: list[ApplicationRelease]
    ) -> ReleaseBasis:
        """Return what a request would build on after these releases."""
        from holdfast.applications.model import records

        found = await self.secrets(records.basis_secrets(request, history))
        return await asyncio.to_thread(records.load_basis, request, history, found)

    async def observe(self) -> ObservedApplication:
        """Return its surroundings. Of the other objects, it has only the claims and a restore's."""
        from holdfast.api.features.gateway import exposure, gateway
        from holdfast.api.objects.storage import claims
        from holdfast.applications.model import observation, records

        own, listed, restore, has_pool, needs_class, policy = await asyncio.gather(
            self.objects(),
            self.client.list(claims.CLAIMS, self.namespace),
            self._existing([("Secret", records.data_restore_name(self.object_name))]),
            _has_pool(self.client),
            exposure.needs_built_in_class(self.client),
            _policy_of(self.client, self.namespace),
        )
        marks = self.stored.metadata.annotations if self.stored else {}
        others = {(CLAIM, claim.metadata.name): claim for claim in listed.objects}
        return replace(
            observation.observe(self.identity, self.namespace, others | restore | own),
            has_pool=has_pool,
            is_replicated=marks.get(names.REPLICATED_ANNOTATION) == "true",
            ingress_class=gateway.CLASS_NAME if needs_class else "",
            original=self.stored.status.copiedFrom if self.stored else "",
            policy=policy,
        )

    async def preview(
        self,
        request: ReleaseRequest,
        *,
        with_objects: bool = False,
        ignores_data_restore: bool = False,
    ) -> ReleasePlanReply:
        """Return the plan that the leader would make of a request, or raise why it would refuse."""
        from holdfast.api.rpc.v1.applications_pb2 import ReleasePlanReply, ReleasePlanRequest
        from holdfast.applications.model import records
        from holdfast.applications.model.reports import SERVICE

        values = (request.values or ApplicationValues()).SerializeToString()
        records.check_values_size(len(values))
        first = ReleasePlanRequest(
            namespace=self.namespace,
            spec=self._release_of(request).spec,
            with_objects=with_objects,
            ignore_data_restore=ignores_data_restore,
        )
        starts = range(0, len(values), records.PART_BYTES_MAX)
        rest = (ReleasePlanRequest(values=values[i : i + starts.step]) for i in starts)
        path, read = f"/{SERVICE}/Plan", ReleasePlanReply.FromString
        try:
            plan: ReleasePlanReply = await self.client.stream_unary(
                path, [first, *rest], read, timeout_s=PLAN_S
            )
        except ApiError as error:
            if error.reason is not Reason.METHOD_NOT_ALLOWED:
                raise
            message = "the leader is too old for the dry run of a release: upgrade the cluster"
            raise ApiError(error.reason, message) from None
        if plan.HasField("error"):
            raise ApiError(Reason(plan.error.reason), plan.error.message)
        return plan

    async def check_changeable(self) -> None:
        """Raise ApiError if the user may not read Applications, or they are being migrated."""
        from holdfast.api.features.backups import client as backups_client

        client, namespace = self.client, self.namespace
        await client.list(APPLICATIONS, namespace, limit=1)
        # Only the server knows whether its migration is over, and it says so to any request.
        if await backups_client.may_create(client, RELEASES, namespace):
            probe = ApplicationRelease()
            probe.metadata.generateName = "check-"
            probe.spec.application = probe.spec.description.name = f"check-{_token()}"
            with tolerating(Reason.NOT_FOUND):
                await client.create(RELEASES, probe, namespace, dry_run=True)

    async def check_deployable(self) -> None:
        """Like `check_changeable`, but also raise ApiError if the cluster's format is too old."""
        _, status = await asyncio.gather(self.check_changeable(), self.client.status())
        if obstacle := why_no_deploy(status.format):
            raise ApiError(Reason.BAD_REQUEST, obstacle)

    async def submit(self, request: ReleaseRequest, *, dry_run: bool = False) -> ApplicationRelease:
        """Put a release into the application's queue, and return it."""
        from holdfast.applications.model import records

        release = self._release_of(request)
        # The dry run keeps a request that the server rejects from leaving its values behind.
        tried: ApplicationRelease = await self.client.create(RELEASES, release, dry_run=True)
        if dry_run:
            return tried
        if request.values is not None:
            arguments = self.object_name, self.namespace, request.values, _token()
            for secret in await asyncio.to_thread(records.value_secrets, *arguments):
                await self.client.create("secrets", secret)
                release.spec.valueSecrets.append(secret.metadata.name)
        created: ApplicationRelease = await self.client.create(RELEASES, release)
        return created

    async def withdraw(self, name: str) -> bool:
        """Delete a release unless it has begun or ended, and return whether it was deleted."""
        from holdfast.applications.model import records

        with tolerating(Reason.NOT_FOUND, Reason.CONFLICT):
            release = await self.client.get(RELEASES, name, self.namespace)
            if not release.status.number and not records.is_finished(release):
                version = release.metadata.resourceVersion
                await self.client.delete(RELEASES, name, self.namespace, resource_version=version)
                return True
        return False

    def _release_of(self, request: ReleaseRequest) -> ApplicationRelease:
        release = ApplicationRelease(spec=request.spec)
        release.metadata.namespace = self.namespace
        release.metadata.generateName = f"{self.object_name}-"
        release.spec.application = self.object_name
        return release

    async def _existing(self, wanted: Iterable[ObjectName]) -> dict[ObjectName, UnknownObject]:
        from holdfast.api.bulk import lookups

        keys = {self.key_of(name): name for name in wanted}
        found = await lookups.get_existing(self.client, keys)
        return {keys[key]: message for key, message in found.items()}


async def locate(client: Client, namespace: str, layout: ApplicationLayout) -> ApplicationClient:
    """Return the client for a site or a project, whether it exists or not."""
    return _among(client, namespace, layout, await _stored(client, namespace))


async def find_all(client: Client, namespace: str) -> list[ApplicationClient]:
    """Return the applications of a namespace, or of all for "", even if only their data is left."""
    stored = await _stored(client, namespace)
    found = [
        _among(client, each.metadata.namespace, layouts.of(each.spec), [each]) for each in stored
    ]
    known = {(each.namespace, each.layout.owner) for each in found}
    for place, owner in await _labelled_owners(client, namespace) - known:
        found.append(_among(client, place, layouts.of_owner(owner), stored))
    return sorted(found, key=lambda each: (each.namespace, each.name, each.layout.kind))


async def find(
    client: Client, namespace: str, name: str = "", *, preferred: str = ""
) -> ApplicationClient:
    """Return the application of that name, or else the `preferred` one, or the only one.

    One that has neither workloads nor volumes counts only if no other matches.
    """
    everything = await find_all(client, namespace)
    if not name and any(each.name == preferred for each in everything):
        name = preferred
    matching = [each for each in everything if name in ("", each.name)]
    if len(matching) > 1:
        matching = [
            each for each in matching if await each.objects((*WORKLOADS, CLAIM))
        ] or matching
    if len(matching) == 1 or (name and matching):
        return matching[-1]
    listed = phrases.join_first([each.name for each in matching or everything], _NAMED_MAX)
    if matching:
        problem = f"has several applications: give -a with one of {listed}"
        raise ApiError(Reason.BAD_REQUEST, f'the namespace "{namespace}" {problem}')
    message = f'the namespace "{namespace}" has no application' + (f' "{name}"' if name else "")
    hint = f", only {listed}" if listed else ": name another with -n, or see `holdfast app list -A`"
    raise ApiError(Reason.NOT_FOUND, message + hint)


async def follow_list(
    client: Client,
    resource: str,
    namespace: str,
    *,
    labels: str = "",
    fields: str = "",
    on_deleted: Callable[[Any], None] | None = None,
) -> AsyncGenerator[list[Any]]:
    """Yield the matching objects at once, and after each change. It outlasts a lost leader.

    `on_deleted` gets the last state of each object whose deletion it sees.
    """
    while True:
        with tolerating(Reason.EXPIRED, *TRANSIENT):
            listed = await client.list(resource, namespace, labels=labels, fields=fields)
            found = {each.metadata.uid: each for each in listed.objects}
            yield listed.objects
            batches = client.watch(
                resource, namespace, labels=labels, fields=fields, after=listed.revision
            )
            async with aclosing(batches):  # type: ignore[type-var]
                async for batch in batches:
                    changed = [event for event in batch if event.type is not EventType.BOOKMARK]
                    for event in changed:
                        found[event.object.metadata.uid] = event.object
                        if event.type is EventType.DELETED:
                            del found[event.object.metadata.uid]
                            if on_deleted is not None:
                                on_deleted(event.object)
                    if changed:
                        yield [*found.values()]
        await asyncio.sleep(RETRY_S)


def _among(
    client: Client, namespace: str, layout: ApplicationLayout, stored: Iterable[Application]
) -> ApplicationClient:
    neighbors = {
        each.metadata.name: each for each in stored if each.metadata.namespace == namespace
    }
    for object_name, each in neighbors.items():
        if layouts.of(each.spec) == layout:
            return ApplicationClient(client, namespace, layout, object_name, each)
    return ApplicationClient(client, namespace, layout, choose_object_name(layout, neighbors))


def _token() -> str:
    """Return a random word that makes a name unique."""
    return os.urandom(5).hex()


async def _stored(client: Client, namespace: str) -> list[Application]:
    """Return a namespace's Applications, or none if the user's role may not list them."""
    with tolerating(Reason.FORBIDDEN):
        return (await client.list(APPLICATIONS, namespace)).objects
    return []


async def _labelled_owners(client: Client, namespace: str) -> set[tuple[str, tuple[str, str]]]:
    """Return the namespace and the owner of each workload, volume and Secret with variables."""

    async def owners(kind: str, selector: str) -> list[ObjectMeta]:
        with tolerating(*(Reason.FORBIDDEN,) * (kind == "Secret")):
            listed = await client.list(names.RESOURCES[kind], namespace, labels=selector)
            found = (each.metadata for each in listed.objects)
            return [m for m in found if kind != "Secret" or holds_variables(m.name, m.labels)]
        return []

    selectors = names.PROJECT_LABEL, f"{names.MANAGED_BY}={names.SITE_MANAGER}"
    kinds = *WORKLOADS, CLAIM, "Secret"
    listings = await asyncio.gather(*(owners(kind, each) for kind in kinds for each in selectors))
    return {
        (metadata.namespace, owner)
        for listing in listings
        for metadata in listing
        if (owner := application_in(metadata.labels)) is not None
    }


async def _policy_of(client: Client, namespace: str) -> NamespacePolicy:
    from holdfast.api.podsecurity.namespace_policy import NamespacePolicy

    with tolerating(Reason.NOT_FOUND, Reason.FORBIDDEN):
        return NamespacePolicy.of(await client.get("namespaces", namespace))
    return NamespacePolicy()


async def _has_pool(client: Client) -> bool:
    from holdfast.api.objects.storage import claims, replicated

    with tolerating(Reason.NOT_FOUND, Reason.FORBIDDEN):
        storage_class = await client.get(claims.CLASSES, replicated.CLASS)
        return bool(storage_class.provisioner == replicated.DRIVER)
    return False
