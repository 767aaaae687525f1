"""What the commands send to the cluster, made with the client's own pure functions."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from holdfast.api import codec
from holdfast.api import kinds as all_kinds
from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationOverrides,
    ApplicationRelease,
    ApplicationReleaseSpec,
    ApplicationSpec,
    ReleaseOptions,
)
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.features.backups.restore import plan
from holdfast.api.features.backups.restore.objects import BackupContents
from holdfast.api.features.images import images
from holdfast.api.objects.application_labels import application_in
from holdfast.applications.commands.app import copy_plans
from holdfast.applications.compose.folders import PackedFolder
from holdfast.applications.compose.known_values import KnownValues
from holdfast.applications.compose.projects import ComposeProject
from holdfast.applications.compose.reading import DescribeOptions
from holdfast.applications.model import (
    inventory,
    kinds,
    layouts,
    names,
    objects,
    overrides,
    records,
)
from holdfast.applications.model.descriptions import Description
from holdfast.applications.operations import operations, variables
from holdfast.applications.operations.client import ReleaseRequest
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.applications.histories import projects
from tests.applications.histories.machine import Image, Machine
from tests.support.releases import NAME, Shop

_RESOURCES = tuple(map(records.resource_of, names.API_VERSIONS))
_SAVED = (*_RESOURCES, "replicasets.apps", "pods", kinds.APPLICATIONS, kinds.RELEASES)


class Client:
    """The commands for the application of one namespace."""

    def __init__(self, machine: Machine, namespace: str) -> None:
        self._machine, self.namespace = machine, namespace

    @property
    def releases(self) -> list[ApplicationRelease]:
        """All releases, in the order of their creation."""
        entries = self._machine.cache.list(kinds.RELEASES, self.namespace)
        return [entry.message for entry in sorted(entries, key=lambda entry: entry.created)]

    @property
    def history(self) -> list[ApplicationRelease]:
        return records.history(self.releases)

    @property
    def running(self) -> ApplicationSpec | None:
        release = records.in_effect(self.history)
        return release and release.status.spec

    @property
    def _live(self) -> list[inventory.ApplicationObject]:
        return [
            inventory.ApplicationObject(kind, message)
            for kind, resource in zip(names.API_VERSIONS, _RESOURCES, strict=True)
            for message in self._machine.all(resource, self.namespace)
            if application_in(message.metadata.labels) and not message.metadata.ownerReferences
        ]

    async def send(self, request: ReleaseRequest, summary: str) -> None:
        """Put a request into the queue."""
        release = ApplicationRelease(spec=request.spec)
        release.metadata.generateName = f"{NAME}-"
        release.spec.application, release.spec.summary = NAME, summary
        if request.values is not None:
            token = str(self._machine.cache.revision)
            for secret in records.value_secrets(NAME, self.namespace, request.values, token):
                await self._create("secrets", secret)
                release.spec.valueSecrets.append(secret.metadata.name)
        await self._create(kinds.RELEASES, release)

    async def _create(self, resource: str, message: object) -> None:
        await self._machine.do(Intent(IntentVerb.CREATE, resource, self.namespace, "", message))

    @property
    def description(self) -> Description | None:
        """The description that is in effect."""
        found = self._machine.all("secrets", self.namespace)
        record = records.load_in_effect(self.history, {each.metadata.name: each for each in found})
        return record and record.description

    @property
    def stored(self) -> dict[str, bytes]:
        """The stored variables, with the staged ones."""
        name = layouts.project(NAME).stored_secret
        entry = self._machine.cache.get("secrets", self.namespace, name)
        return {} if entry is None else dict(entry.message.data)

    async def stage(self, name: str, value: str) -> None:
        """Raises ApiError while a release is changing that variable."""
        variables.check_settled(self.releases, [name])
        await Shop(self._machine).stage({name: value.encode()}, self.namespace)

    def known(self, *, is_deploy: bool) -> KnownValues:
        """Return the cluster's values for `deploy`, or for `compose up`."""
        previous = (description := self.description) and description.values
        deploys = (not each.spec.options.unwatched for each in self.history)
        is_deployed = previous is not None and (previous.compared or any(deploys))
        return KnownValues(self.stored, previous, is_deploy or is_deployed, not is_deployed)

    async def deploying(
        self, project: projects.Project, loaded: ComposeProject, options: ReleaseOptions
    ) -> ReleaseRequest:
        """Push the images of a project, and return the request of `deploy` or `compose up`."""
        machine, pushed = self._machine, [project.code]

        def pack(folder: PackedFolder) -> str:
            image = Image(f"{names.PUSHED_IMAGE_PREFIX}{folder.name}", 0, "", folder.tag)
            pushed.append(machine.images.publish(image, folder.tag))
            return pushed[-1]

        describe_options = DescribeOptions(
            previous=self.running,
            rolls_back=project.migrates or not options.unwatched,
            claims={item.name for item in self._live if item.kind == names.CLAIM},
            pack=pack,
        )
        description = projects.describe(project, loaded, describe_options)
        for name in pushed:
            await machine.store(name, self.namespace)
        return operations.describing(description, options)

    def setting(self, assigned: Mapping[str, str], services: Sequence[str]) -> ReleaseRequest:
        """Without variables, it releases the staged ones."""
        encoded = {name: value.encode() for name, value in assigned.items()}
        changed, values = overrides.changing_variables(self.running, encoded, services)
        return ReleaseRequest(ApplicationReleaseSpec(overrides=changed), values)

    def undoing(self, number: int, choice: str) -> ReleaseRequest:
        """Raises ApiError if there is nothing to return to."""
        undo = records.undo_of(self.history, number)
        undo.variables = choice
        return ReleaseRequest(ApplicationReleaseSpec(undo=undo))

    async def take_down(self, *, with_data: bool) -> None:
        """Delete what `compose down` does. With the data, the Application goes too."""
        live = self._live
        services = {item.service for item in live}
        doomed = inventory.removable(live, services, volumes=with_data, whole_project=True)
        keys = [(records.resource_of(item.kind), item.name) for item in doomed]
        for resource, name in [*keys, *([(kinds.APPLICATIONS, NAME)] if with_data else ())]:
            await self._machine.do(Intent(IntentVerb.DELETE, resource, self.namespace, name))

    async def copying(self, original: Client) -> ReleaseRequest:
        """Restore another namespace's application here, and return the copy's first request."""
        machine, source = self._machine, original.namespace
        await machine.create("namespaces", {"metadata": {"name": self.namespace}})
        saved = {
            BulkKey(*entry.key): codec.to_json(entry.message, all_kinds.by_resource(resource))
            for resource in (*_SAVED, images.RESOURCE)
            for entry in machine.cache.list(resource, source)
        }
        description = original.description
        scope = copy_plans.scope_of(description.spec, source, self.namespace, allows_egress=False)
        whole = plan.decide(plan.prepare(BackupContents("copy", saved, {}), scope), scope, {}, ())
        live = {(item.kind, item.name): objects.tree_of(item.message) for item in original._live}
        for item in copy_plans.of_application(whole, live, scope).items:
            message, _ = codec.from_json(all_kinds.message_of(item.key.resource), item.tree)
            await self._create(item.key.resource, message)
        return copy_plans.adopting(description, ApplicationOverrides(), "", is_deployed=True)
