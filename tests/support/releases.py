"""An application in a `World`, which gets its releases as `deploy` and `holdfast app` request them.

The image "broken" never starts. `World.images` decides what the nodes find when they pull.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Self

from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationRelease,
    ApplicationReleaseSpec,
    ApplicationReleaseStatus,
    ApplicationSpec,
    ApplicationValues,
    ReleaseOptions,
)
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.objects import readiness
from holdfast.api.objects.application_labels import application_in
from holdfast.applications.compose import loader
from holdfast.applications.compose.description import (
    DescribeOptions,
    SiteFlags,
    describe_project,
    describe_site,
)
from holdfast.applications.compose.known_values import KnownValues
from holdfast.applications.compose.projects import ComposeProject
from holdfast.applications.compose.value_rule import ValueAnswer
from holdfast.applications.controller.controllers import ReleaseController
from holdfast.applications.model import (
    kinds,
    layouts,
    names,
    objects,
    overrides,
    records,
    stored_variables,
)
from holdfast.applications.model.descriptions import Description
from holdfast.control.controllers.deployment import DeploymentController
from holdfast.control.controllers.ended_replicas import EndedReplicaController
from holdfast.control.controllers.garbagecollector import GarbageCollector
from holdfast.control.controllers.job import JobController
from holdfast.control.controllers.reconcile import Controller
from holdfast.control.controllers.replicaset import ReplicaSetController
from holdfast.control.features.configuration.controllers import ConfigurationController
from holdfast.control.features.dependencies.controllers import DependencyController
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.support.world import ADMIN, World

NAME = "shop"
Services = Mapping[str, Any]


class OneFile:
    """The files of a project that has only a Compose file."""

    def __init__(self, services: Services, **sections: Any) -> None:
        project = {"services": services, "volumes": {"data": {}}, **sections}
        self._data = json.dumps(project).encode()

    def is_file(self, _path: str) -> bool:
        return False

    def is_tracked(self, _path: str) -> bool:
        return False

    def untracked(self, _path: str) -> Sequence[str]:
        return ()

    def read(self, _path: str) -> bytes:
        return self._data

    def snapshot(self, _path: str) -> dict[str, Any]:
        return {}


class WithEnvFiles(OneFile):
    """The same, with env files by their names. Git tracks those that are named in `tracked`."""

    def __init__(
        self,
        services: Services,
        env_files: Mapping[str, str],
        tracked: Sequence[str] = (),
        **sections: Any,
    ) -> None:
        super().__init__(services, **sections)
        self._tracked = {f"/{NAME}/{name}" for name in tracked}
        self._env_files = {f"/{NAME}/{name}": text for name, text in env_files.items()}

    def is_file(self, path: str) -> bool:
        return path in self._env_files

    def is_tracked(self, path: str) -> bool:
        return path in self._tracked

    def read(self, path: str) -> bytes:
        if path.endswith(".yaml"):
            return self._data
        if path not in self._env_files:
            raise ApiError(Reason.BAD_REQUEST, f"cannot read {path}")
        return self._env_files[path].encode()


def services(
    code: str = "app:1", *, worker: str = "", db: str = "db:1", color: str = "red", **settings: Any
) -> dict[str, Any]:
    """Return a web service, a worker, a scheduled task and their database."""
    shared = {"image": code, "environment": {"COLOR": color}, "restart": "always"}
    served = {"hosts": ["shop.test"], "issuer": "none", **settings}
    return {
        "web": shared | {"depends_on": ["db"], "x-holdfast": served},
        "worker": shared | {"image": worker or code},
        "task": shared | {"restart": "no", "x-holdfast": {"schedule": "0 3 * * *"}},
        "db": {"image": db, "restart": "always", "volumes": ["data:/data:nocopy"]},
    }


def describe(
    described: Services, environment: Mapping[str, str] | None = None, **sections: Any
) -> Description:
    """Return the description of the project "shop". `environment` stands for its `.env`."""
    files = OneFile(described, **sections)
    options = loader.LoadOptions(f"/{NAME}", environment or {}, ["compose.yaml"])
    project = loader.load(options, files, lambda _: None)
    return describe_project(project, files, DescribeOptions(rolls_back=True))[0]


def load_answering(
    options: loader.LoadOptions, files: OneFile, answer: ValueAnswer | None
) -> ComposeProject:
    """Load a project as a command does that has the flag for an answer, or has none."""
    project = loader.load(options, files, lambda _: None)
    while answer and (ledger := project.remarks.values).disagreements:
        known = ledger.answered(answer)
        project = loader.load(replace(options, known=known), files, lambda _: None)
    return project


class Shop:
    """The application "shop" in the namespace "default" of a cluster with one node.

    A method that requests a release lets the controllers run without letting time pass, and returns
    the release's name. `finish` lets time pass.
    """

    def __init__(self, world: World) -> None:
        self.world = world

    @classmethod
    async def create(cls, seed: int = 1) -> Self:
        world = await World(seed).boot()
        await world.node("n1")
        shop = cls(world)
        shop.change_leader()
        return shop

    def change_leader(self) -> None:
        self.world.start(*self.controllers())

    def controllers(self) -> list[Controller]:
        return [
            ReleaseController(),
            ConfigurationController(),
            DependencyController(),
            DeploymentController(),
            ReplicaSetController(),
            EndedReplicaController(),
            JobController(),
            GarbageCollector(),
        ]

    async def request(
        self,
        spec: ApplicationReleaseSpec,
        values: ApplicationValues | None = None,
        author: Identity = ADMIN,
        *,
        settles: bool = True,
    ) -> str:
        """Put a release into the queue. Raises ApiError if admission rejects it."""
        release = ApplicationRelease(spec=spec)
        release.metadata.namespace, release.metadata.generateName = "default", f"{NAME}-"
        release.spec.application = NAME
        if values is not None:
            token = f"{self.world.cache.revision}"
            for secret in records.value_secrets(NAME, "default", values, token):
                await self.world.do(Intent(IntentVerb.CREATE, "secrets", "", "", secret))
                release.spec.valueSecrets.append(secret.metadata.name)
        intent = Intent(IntentVerb.CREATE, kinds.RELEASES, "", "", release)
        (result,) = await self.world.registry.commit([intent], author)
        if isinstance(result, ApiError):
            raise result
        assert result.entry is not None
        if settles:
            await self.world.settle()
        return result.entry.key.name

    async def deploy(
        self,
        described: Services | Description,
        author: Identity = ADMIN,
        *,
        settles: bool = True,
        **options: Any,
    ) -> str:
        """Release the services of a Compose file. `options` are fields of `ReleaseOptions`."""
        description = described if isinstance(described, Description) else describe(described)
        spec = ApplicationReleaseSpec(
            summary="deploy",
            description=description.spec,
            options=ReleaseOptions(**options),
            storedVariables=description.values.update.names,
        )
        return await self.request(spec, description.values, author, settles=settles)

    def describe(
        self,
        described: Services,
        env_files: Mapping[str, str] | None = None,
        *,
        shell: Mapping[str, str] | None = None,
        answer: ValueAnswer | None = None,
        target: str = "",
        is_deploy: bool = True,
        **sections: Any,
    ) -> Description:
        """Return the description that `deploy` makes with the cluster's values. Raises ApiError.

        Without `is_deploy`, it is that of `compose up`. `sections` go to `WithEnvFiles`.
        """
        previous = self.record and self.record.description.values
        is_first = all(each.spec.options.unwatched for each in self.history)
        known = KnownValues(self.stored, previous, is_deploy, is_first, advice="holdfast app set")
        files = WithEnvFiles(described, env_files or {}, **sections)
        options = loader.LoadOptions(f"/{NAME}", shell or {}, ["compose.yaml"], target=target)
        project = load_answering(replace(options, known=known), files, answer)
        return describe_project(project, files, DescribeOptions(rolls_back=True))[0]

    @property
    def stored(self) -> dict[str, bytes]:
        """The project's stored variables, with the staged ones."""
        secret = self.world.get("secrets", layouts.project(NAME).stored_secret)
        return {} if secret is None else dict(secret.data)

    async def stage(
        self, variables: Mapping[str, bytes | None], namespace: str = "default"
    ) -> None:
        """Store variables of the project without a release, and remove those that are None."""
        identity = ApplicationSpec(name=NAME, layout="Project")
        entry = self.world.cache.get("secrets", namespace, stored_variables.key_of(identity)[1])
        secret = entry.copy_message() if entry else stored_variables.secret_of(identity, {})
        for name, value in variables.items():
            secret.data.pop(name, None)
            secret.data.update({} if value is None else {name: value})
        creation = Intent(IntentVerb.CREATE, "secrets", namespace, "", secret)
        await self.world.do(Intent.update_of(entry, secret) if entry else creation)

    async def deploy_site(self, image: str, options: Any = None, **flags: Any) -> str:
        """Release "shop" as a site. `flags` are fields of `SiteFlags`."""
        previous = self.record and self.record.description
        site = SiteFlags(NAME, image, **flags)
        description, _ = describe_site(site, previous)
        return await self.deploy(description, keptSettings=site.omitted, **(options or {}))

    async def set(
        self,
        variables: Mapping[str, bytes | None],
        named: Sequence[str] = (),
        *,
        settles: bool = True,
        **options: Any,
    ) -> str:
        """Set variables, or unset those that are None."""
        assert self.record is not None
        changed, values = overrides.changing_variables(
            self.record.description.spec, variables, named
        )
        summary = f"set {', '.join(variables)}"
        spec = ApplicationReleaseSpec(
            summary=summary, overrides=changed, options=ReleaseOptions(**options)
        )
        return await self.request(spec, values, settles=settles)

    async def undo(self, number: int = 0, variables: str = "", **options: Any) -> str:
        """Return to a release, or to the previous one."""
        undo = records.undo_of(self.history, number)
        undo.variables = variables
        spec = ApplicationReleaseSpec(summary="undo", undo=undo, options=ReleaseOptions(**options))
        return await self.request(spec)

    async def finish(self, *, changes_leader: bool = False) -> ApplicationReleaseStatus:
        """Let time pass until all releases have ended, and return the status of the last one."""
        for _ in range(400):
            if all(map(records.is_finished, self.releases)):
                return self.releases[-1].status
            await self.world.wait(31)
            if changes_leader:
                self.change_leader()
                await self.world.settle()
        raise AssertionError(f"a release did not end: {self.releases[-1].status}")

    def status(self, name: str) -> ApplicationReleaseStatus:
        status: ApplicationReleaseStatus = self.world.get(kinds.RELEASES, name).status
        return status

    @property
    def releases(self) -> list[ApplicationRelease]:
        """All releases, in the order of their creation."""
        entries = sorted(self.world.cache.list(kinds.RELEASES), key=lambda entry: entry.created)
        return [entry.message for entry in entries]

    @property
    def history(self) -> list[ApplicationRelease]:
        return records.history(self.releases)

    @property
    def phases(self) -> list[str]:
        return [release.status.phase for release in self.history]

    @property
    def record(self) -> records.ReleaseRecord | None:
        """The record of what is in effect."""
        secrets = {each.metadata.name: each for each in self.world.all("secrets")}
        return records.load_in_effect(self.history, secrets)

    @property
    def application(self) -> Any:
        return self.world.get(kinds.APPLICATIONS, NAME)

    @property
    def live(self) -> dict[names.ObjectName, Any]:
        """The application's objects, as trees."""
        return {
            (kind, message.metadata.name): objects.tree_of(message)
            for kind in names.API_VERSIONS
            for message in self.world.all(records.resource_of(kind))
            if application_in(message.metadata.labels) and not message.metadata.ownerReferences
        }

    def diagnose(self, resource: str = kinds.APPLICATIONS, name: str = NAME) -> Diagnosis:
        context = DiagnosisContext(self.world.cache, self.world.now)
        entry = context.get(resource, "default", name)
        assert entry is not None
        return context.rules.examine(context, entry)

    def pods(self, service: str = "") -> list[Any]:
        """Return the pods of a project's service, or all pods."""
        pods = self.world.all("pods")
        return [p for p in pods if service in ("", p.metadata.labels.get(names.SERVICE_LABEL))]

    def command_pods(self) -> list[Any]:
        return [pod for pod in self.pods() if "job-name" in pod.metadata.labels]

    async def end_command(self, phase: str) -> None:
        """Let the one running pod of a Job end in the phase Succeeded or Failed."""
        (pod,) = filter(readiness.pod_active, self.command_pods())

        def end(message: Any) -> None:
            message.status.phase = phase

        await self.world.change("pods", pod.metadata.name, end, "status")
        await self.world.settle()

    def environment_of(self, spec: Any) -> dict[str, str]:
        """Return the variables that the last container of a pod's spec gets from Secrets."""
        sources = (each.secretRef.localObjectReference.name for each in spec.containers[-1].envFrom)
        secrets = filter(None, (self.world.get("secrets", name) for name in sources))
        return {name: value.decode() for each in secrets for name, value in each.data.items()}

    def version_of(self, spec: Any) -> str:
        """Return the image and the variable COLOR with which a pod runs."""
        return f"{spec.containers[-1].image} {self.environment_of(spec).get('COLOR', '')}".strip()

    @property
    def running(self) -> list[str]:
        """What the ready pods of web and worker, and the next run of the task, use."""
        task = self.world.get("cronjobs.batch", "task")
        specs = [
            pod.spec
            for pod in (*self.pods("web"), *self.pods("worker"))
            if readiness.pod_active(pod) and readiness.pod_ready(pod)
        ]
        specs += [task.spec.jobTemplate.spec.template.spec] if task else []
        return sorted(map(self.version_of, specs))

    def variable(self, service: str, name: str = "COLOR") -> str | None:
        """Return a variable in the Secret of a service, or None."""
        value = self.world.get("secrets", f"{service}-env").data.get(name)
        return None if value is None else str(value.decode())
