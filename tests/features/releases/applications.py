"""A Compose project in a `World`, which is released as `deploy -f` and `holdfast app` release it.

The image "broken" never starts.
"""

import base64
import json

from holdfast.api.features.compose import drafts, loader, names
from holdfast.api.features.compose.context import ConvertOptions
from holdfast.api.features.releases import objects, planner, records
from holdfast.api.features.releases.changes import DescribedObject
from holdfast.api.objects import readiness
from holdfast.control.controllers.deployment import DeploymentController
from holdfast.control.controllers.job import JobController
from holdfast.control.controllers.replicaset import ReplicaSetController
from holdfast.control.features.configuration.controllers import ConfigurationController
from holdfast.control.features.dependencies.controllers import DependencyController
from holdfast.control.features.releases.controllers import ReleaseController
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.support.world import ADMIN, World

LABEL = names.release_label("shop")


class OneFile:
    def __init__(self, services):
        self._data = json.dumps({"services": services, "volumes": {"data": {}}}).encode()

    def is_file(self, _path):
        return False

    def read(self, _path):
        return self._data

    def snapshot(self, _path):
        return {}


def services(code="app:1", *, worker=None, color="red", **settings):
    """Return a web service, a worker, a scheduled task and their database."""
    shared = {"image": code, "environment": {"COLOR": color}, "restart": "always"}
    return {
        "web": shared | {"depends_on": ["db"], "x-holdfast": {"hosts": ["shop.test"], **settings}},
        "worker": shared | {"image": worker or code},
        "task": shared | {"restart": "no", "x-holdfast": {"schedule": "0 3 * * *"}},
        "db": {"image": "db:1", "restart": "always", "volumes": ["data:/data:nocopy"]},
    }


class Shop:
    def __init__(self, world):
        self.world = world

    @classmethod
    async def create(cls, seed=1):
        world = await World(seed).boot()
        world.writer = ADMIN
        await world.node("n1")
        shop = cls(world)
        shop.change_leader()
        return shop

    def change_leader(self):
        self.world.start(*self.controllers())

    def controllers(self):
        return [
            ReleaseController(),
            ConfigurationController(),
            DependencyController(),
            DeploymentController(),
            ReplicaSetController(),
            JobController(),
        ]

    @property
    def live(self):
        return {
            (kind, message.metadata.name): objects.tree_of(message)
            for kind in records.API_VERSIONS
            for message in self.world.all(records.resource_of(kind))
            if names.PROJECT_LABEL in message.metadata.labels
            if not message.metadata.ownerReferences
        }

    @property
    def history(self):
        return records.history(self.world.all("secrets"))

    @property
    def phases(self):
        return [release.state.phase for release in self.history]

    def draft(self, described_services, **options):
        files, live = OneFile(described_services), self.live
        project = loader.load(loader.LoadOptions("/shop", {}, ["compose.yaml"]), files, print)
        target = drafts.with_live_settings(ConvertOptions("default", rolls_back=True), live)
        converted = drafts.convert_project(project, project.select(()), target, files, live)
        described = map(DescribedObject, converted.objects.values())
        removed = [key for key in live.keys() - converted.objects.keys() if key[0] != records.CLAIM]
        return drafts.draft(converted, described, removed, live, drafts.DraftOptions(**options))

    async def store(self, draft, author=ADMIN):
        assert not any(map(planner.is_busy, self.history))
        secret = records.to_secret(
            LABEL, "default", *planner.plan_release(LABEL, draft, self.history)
        )
        intent = Intent(IntentVerb.CREATE, "secrets", "", "", secret)
        (result,) = await self.world.registry.commit([intent], author)
        assert not isinstance(result, Exception), result
        await self.world.settle()

    async def deploy(self, described_services, author=ADMIN):
        await self.store(self.draft(described_services), author)

    async def finish(self, *, changes_leader=False):
        """Let time pass until the last release has ended, and return its state."""
        for _ in range(100):
            if self.history[-1].state.is_finished:
                return self.history[-1].state
            await self.world.wait(15)
            if changes_leader:
                self.change_leader()
                await self.world.settle()
        raise AssertionError(f"the release did not end: {self.history[-1].state}")

    def command_pods(self):
        return [pod for pod in self.world.all("pods") if "job-name" in pod.metadata.labels]

    async def end_command(self, phase):
        (pod,) = filter(readiness.pod_active, self.command_pods())

        def end(message):
            message.status.phase = phase

        await self.world.change("pods", pod.metadata.name, end, "status")
        await self.world.settle()

    def version_of(self, spec):
        """Return the image and the variable with which a pod runs."""
        (container,) = spec.containers
        sources = [each.secretRef.localObjectReference.name for each in container.envFrom]
        colors = [self.world.get("secrets", name).data["COLOR"].decode() for name in sources]
        return " ".join([container.image, *colors])

    @property
    def running(self):
        """Return what the ready pods of web and worker, and the next run of the task, use."""
        task = self.world.get("cronjobs.batch", "task")
        specs = [
            pod.spec
            for pod in self.world.all("pods")
            if readiness.pod_active(pod) and readiness.pod_ready(pod)
            if pod.metadata.labels.get(names.SERVICE_LABEL) in ("web", "worker")
        ]
        specs += [task.spec.jobTemplate.spec.template.spec] if task else []
        return sorted(map(self.version_of, specs))

    def variable(self, service):
        return base64.b64decode(self.live["Secret", f"{service}-env"]["data"]["COLOR"]).decode()
