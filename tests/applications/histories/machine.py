"""The node, the registry and the programs of a generated history.

The machine sees only pods, and the objects that they name. It raises AssertionError at the moment
at which a pod would do harm: if it gets other storage than its predecessor, shares a volume that
it must not, or needs an image that the node has not pulled.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.images import images
from holdfast.api.images.v1.images_pb2 import StoredImage
from holdfast.api.objects import readiness, run_states
from holdfast.api.objects.application_labels import application_in
from holdfast.api.rpc.v1.image_pulls_pb2 import ImagePullRequest, PulledImage
from holdfast.applications.model import names, records
from holdfast.control.cache import CacheEntry, CacheUpdate
from holdfast.control.features.images import policy
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.applications.histories.projects import DATABASE, MEDIA, SETTINGS
from tests.support.world import ADMIN, SimulatedImages, World

CODE, DATABASES = "holdfast.internal/app", "example.test/db"
FAULTS = ("web crashes", "worker crashes", "web crashes later", "web hangs", "migrate fails")
"""What can be wrong with the code. A database's image can only have "db crashes"."""

_CRASH_AFTER_S = 3.0
_CLAIMS = "persistentvolumeclaims"
_WATCHED = (*map(records.resource_of, names.API_VERSIONS), "pods")
_MANIFEST = "application/vnd.oci.image.manifest.v1+json"


class Image(NamedTuple):
    repository: str
    version: int
    fault: str
    files: str = ""
    """What tells the images of a folder apart."""

    def __repr__(self) -> str:
        return f"{self.repository.rpartition('/')[2]}:{self.version} {self.fault}".strip()

    @property
    def digest(self) -> str:
        return "sha256:" + hashlib.sha256(repr(tuple(self)).encode()).hexdigest()


class Program(NamedTuple):
    """What a pod runs with, or the next run of a task would."""

    role: str
    image: Image
    variables: tuple[tuple[str, str], ...]
    settings: str
    has_media: bool

    def fault(self, converted: Image | None) -> str:
        """Return what goes wrong, if a database of the image `converted` has had the files."""
        if self.role == "db" and converted is not None and self.image.version < converted.version:
            return "crashes"
        role, _, fault = self.image.fault.partition(" ")
        return fault if role == self.role else ""


class ImageRegistry(SimulatedImages):
    """The images by their names, with a tag or a digest, and what the node has pulled."""

    def __init__(self) -> None:
        super().__init__()
        self.published: dict[str, Image] = {}
        self.pulled: dict[str, Image] = {}

    def publish(self, image: Image, tag: str) -> str:
        """Give a tag to an image, and return its name."""
        name = f"{image.repository}:{tag}"
        self.published |= {name: image, f"{image.repository}@{image.digest}": image}
        return name

    async def pull(self, _node: str, request: ImagePullRequest) -> PulledImage:
        name = _canonical(request.image)
        if name == names.TOOLS_IMAGE:
            return PulledImage()
        image = None if request.policy == "Always" else self.pulled.get(name)
        if (image := image or self.published.get(name)) is None:
            raise ApiError(Reason.NOT_FOUND, f"{name} was not found")
        pinned = f"{image.repository}@{image.digest}"
        self.pulled |= {name: image, pinned: image}
        volumes = [DATABASE] if image.repository == DATABASES else []
        return PulledImage(id=image.digest, digests=[pinned], volumes=volumes)

    def evict(self, used: set[Image]) -> None:
        """Remove all other images from the node, so that an undo must pull its own again."""
        self.pulled = {name: image for name, image in self.pulled.items() if image in used}

    def on_node(self, reference: str) -> Image:
        image = self.pulled.get(_canonical(reference))
        assert image is not None, f"an image was not there first: {reference}"
        return image


def _canonical(reference: str) -> str:
    """A digest makes the tag meaningless."""
    name, at, digest = reference.partition("@")
    return f"{name.partition(':')[0]}@{digest}" if at else name


class _Storage(NamedTuple):
    claim: str
    uid: str
    sub_path: str


def _images(spec: core.PodSpec) -> list[str]:
    """Return the images of a pod's program and of its folders."""
    folders = (volume.volumeSource.image.reference for volume in spec.volumes)
    return [spec.containers[0].image, *filter(None, folders)]


@dataclass
class _Process:
    namespace: str
    program: Program
    volumes: dict[str, _Storage]  # by the paths with data
    started_at: float
    state: str = "starting"
    restarts: int = 0
    stops_at: float = 0.0
    crashes_at: float = 0.0
    """When it crashes once, for no fault of its image, or 0."""


class Machine(World):
    """A cluster with one node, on which pods take time to start and to stop."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, verifies=False)  # That would take a third of the time.
        self.images = ImageRegistry()
        self.shares_media = False
        self.storage: dict[tuple[str, str], _Storage] = {}
        """Where each namespace's data of each path has been so far."""
        self.databases: dict[str, Image] = {}
        """The image with which each namespace's database last became ready. It has converted the
        files, so an older version crashes."""
        self.on_database_ready: Callable[[str, Image], None] = lambda _namespace, _: None
        self._processes: dict[str, _Process] = {}  # by the pod's uid
        self._frozen, self._touched = "", list[object]()
        self._after_step: Callable[[], None] = lambda: None
        for resource in _WATCHED:
            self.cache.subscribe(resource, self._note_writes)

    async def run_for(self, seconds: float, after_step: Callable[[], None]) -> None:
        """Let time pass. The node reports what has happened meanwhile before a timer runs out."""
        self.now += seconds
        self._after_step = after_step
        await self.agents()
        await self.wait(0)
        while any(self._keys):  # The leader has changed after the last step.
            await self.settle()
        assert not self._touched, f"the copy has changed its original: {self._touched}"

    async def settle(self, *, agents: bool = True, check: object = None) -> None:
        await super().settle(agents=agents, check=self._after_step)

    def freeze(self, namespace: str) -> None:
        """Make each later write to the application of a namespace a violation."""
        self._frozen = namespace

    def _note_writes(self, updates: Sequence[CacheUpdate]) -> None:
        for entry in (update.entry for update in updates):
            if entry.key.namespace == self._frozen and application_in(entry.labels):
                self._touched.append(entry.key)

    def copy_data(self, source: str, target: str) -> None:
        """Put the data of a namespace into the claims of the same names in another."""
        self.databases[target] = self.databases[source]
        for path in (MEDIA, DATABASE):
            storage = self.storage[source, path]
            claim = self.cache.get(_CLAIMS, target, storage.claim)
            assert claim is not None, f"data is gone: the copy has no claim {storage.claim}"
            self.storage[target, path] = storage._replace(uid=claim.message.metadata.uid)

    def crash_soon(self, namespace: str) -> None:
        """Let one of the running programs crash once."""
        running = [each for each in self._processes.values() if each.namespace == namespace]
        self.rng.choice(running).crashes_at = self.now + 1

    async def store(self, name: str, namespace: str) -> None:
        """Push a published image to the cluster. What the tag named before keeps its digest."""
        image = self.images.published[name]
        entry = self.cache.get(images.RESOURCE, namespace, images.object_name(name))
        if entry is not None:
            if (digest := entry.message.spec.blobs[0].digest) == image.digest:
                return
            await self.store(f"{image.repository}@{digest}", namespace)
            marked = entry.copy_message()
            marked.spec.blobs[0].digest = image.digest
            await self.do(Intent.update_of(entry, marked))
            return
        stored = StoredImage(spec={"image": name})
        stored.metadata.namespace, stored.metadata.name = namespace, images.object_name(name)
        stored.spec.blobs.add(digest=image.digest, mediaType=_MANIFEST)
        await self.do(Intent(IntentVerb.CREATE, images.RESOURCE, namespace, "", stored))

    async def collect_images(self, namespace: str) -> set[str]:
        """Delete the unused images on the node and in the store, and return the stored digests."""
        for entry in self.cache.list(images.RESOURCE, namespace):
            if policy.find_user(self.cache, entry.message) is None:
                await self.do(Intent.deletion_of(entry))
        specs = [*(pod.spec for pod in self.all("pods", "")), *self._template_specs("")]
        self.images.evict({self.images.on_node(name) for spec in specs for name in _images(spec)})
        return {each.spec.blobs[0].digest for each in self.all(images.RESOURCE, namespace)}

    async def agents(self) -> bool:
        intents = [intent for entry in self.cache.list("pods") if (intent := self._advance(entry))]
        intents += self._released_claims()
        for result in await self.registry.commit(intents, ADMIN) if intents else ():
            assert not isinstance(result, ApiError), result
        return bool(intents)

    def _released_claims(self) -> Iterator[Intent]:
        """Let the deleted claims go that no program uses."""
        used = {s.uid for each in self._processes.values() for s in each.volumes.values()}
        for entry in self.cache.list(_CLAIMS):
            if entry.is_deleting and entry.message.metadata.uid not in used:
                released = entry.copy_message()
                released.metadata.ClearField("finalizers")
                yield Intent.update_of(entry, released)

    @property
    def is_busy(self) -> bool:
        """Whether a program is about to start or to stop."""
        processes = self._processes.values()
        return any(p.stops_at or p.crashes_at or p.state == "starting" for p in processes)

    @property
    def is_rolling_out(self) -> bool:
        """Whether a pod waits to start, or a controller for the next few seconds."""
        is_due = any(at < self.now + 5 for at in self.requeue_at.values())
        return is_due or any(pod.status.phase == "Pending" for pod in self.all("pods", ""))

    def programs(self, namespace: str) -> list[Program]:
        """Return the programs that run, and those that scheduled tasks will run."""
        running = [each for each in self._processes.values() if each.namespace == namespace]
        unready = [each for each in running if each.state != "ready"]
        assert not unready, f"the result is untrue: these are not ready: {unready}"
        tasks = (each for each in self.templates(namespace) if each.role == "task")
        return sorted([*(each.program for each in running), *tasks])

    def templates(self, namespace: str) -> list[Program]:
        """Return the programs that the workloads ask for."""
        return sorted(self._program_of(namespace, spec) for spec in self._template_specs(namespace))

    def _template_specs(self, namespace: str) -> Iterator[core.PodSpec]:
        for deployment in self.all("deployments.apps", namespace):
            yield from [deployment.spec.template.spec] * deployment.spec.replicas
        for task in self.all("cronjobs.batch", namespace):
            yield task.spec.jobTemplate.spec.template.spec

    def _program_of(self, namespace: str, spec: core.PodSpec) -> Program:
        """Raises LookupError if a Secret is missing."""
        for name in _images(spec):
            self.images.on_node(name)
        (container,) = spec.containers
        variables: dict[str, str] = {}
        for source in container.envFrom:
            data = self._secret(namespace, source.secretRef.localObjectReference.name)
            variables |= {name: value.decode() for name, value in data.items()}
        volumes = {each.name: each.volumeSource for each in spec.volumes}
        mounts = {each.mountPath: volumes[each.name] for each in container.volumeMounts}
        settings = b""
        if SETTINGS in mounts:
            source = mounts[SETTINGS].secret
            settings = self._secret(namespace, source.secretName)[source.items[0].key]
        image = self.images.on_node(container.image)
        listed = tuple(sorted(variables.items()))
        return Program(container.args[0], image, listed, settings.decode(), MEDIA in mounts)

    def _secret(self, namespace: str, name: str) -> dict[str, bytes]:
        entry = self.cache.get("secrets", namespace, name)
        if entry is None:
            raise LookupError(name)
        return dict(entry.message.data)

    def _advance(self, entry: CacheEntry[core.Pod]) -> Intent | None:
        pod, uid = entry.message, entry.message.metadata.uid
        process = self._processes.get(uid)
        is_stopping = run_states.is_halted(pod) and not readiness.pod_finished(pod)
        if entry.is_deleting or is_stopping:
            if process is not None:
                process.stops_at = process.stops_at or self.now + self.rng.choice((0, 0, 1, 4))
                if self.now < process.stops_at:
                    return None
                del self._processes[uid]
            if not entry.is_deleting:
                return self.finished(entry)
            is_deleted = pod.metadata.deletionGracePeriodSeconds == 0
            return None if is_deleted else Intent(IntentVerb.DELETE, *entry.key, grace_period_s=0)
        if pod.spec.schedulingGates or pod.status.phase in ("Succeeded", "Failed"):
            return None
        if not pod.spec.nodeName:
            bound = core.Pod(spec=core.PodSpec(nodeName="n1"))
            return Intent(IntentVerb.UPDATE, *entry.key, bound, "binding")
        if process is None:
            try:
                process = self._processes[uid] = self._start(pod)
            except LookupError:  # As on a real node, the pod waits for a Secret or a claim.
                return None
        before = process.state, process.restarts
        self._run(process)
        if (process.state, process.restarts) == before and pod.status.phase != "Pending":
            return None
        if process.state in ("Succeeded", "Failed"):
            del self._processes[uid]
        return Intent(IntentVerb.UPDATE, *entry.key, self._status(pod, process), "status")

    def _start(self, pod: core.Pod) -> _Process:
        namespace, name = pod.metadata.namespace, pod.metadata.name
        program = self._program_of(namespace, pod.spec)
        paths = [DATABASE] if program.role == "db" else [MEDIA] if program.has_media else []
        volumes = {path: self._storage_of(pod, path) for path in paths}
        for path, storage in volumes.items():
            earlier = self.storage.setdefault((namespace, path), storage)
            assert storage == earlier, f"data is gone: {name} has other storage at {path}"
            if program.role == "migrate" or (path == MEDIA and self.shares_media):
                continue
            for other in self._processes.values():
                is_writer = storage in other.volumes.values() and other.program.role != "migrate"
                assert not is_writer, f"two writers: {name} and a {other.program.role} at {path}"
        return _Process(namespace, program, volumes, self.now + self.rng.choice((0, 0, 1)))

    def _storage_of(self, pod: core.Pod, path: str) -> _Storage:
        mount = next((m for m in pod.spec.containers[0].volumeMounts if m.mountPath == path), None)
        sources = {each.name: each.volumeSource for each in pod.spec.volumes}
        name = sources[mount.name].persistentVolumeClaim.claimName if mount else ""
        assert name, f"data is gone: {pod.metadata.name} keeps {path} in its pod"
        claim = self.cache.get(_CLAIMS, pod.metadata.namespace, name)
        if claim is None:
            raise LookupError(name)
        return _Storage(name, claim.message.metadata.uid, mount.subPath)

    def _run(self, process: _Process) -> None:
        role, image = process.program.role, process.program.image
        age_s = self.now - process.started_at
        if age_s < 0:
            return
        fault = process.program.fault(self.databases.get(process.namespace))
        if role == "migrate":
            process.state = "Failed" if fault else "Succeeded"
        elif 0 < process.crashes_at <= self.now and process.state == "ready":
            process.state, process.restarts = "crashed", process.restarts + 1
        elif fault == "crashes" or (fault == "crashes later" and age_s >= _CRASH_AFTER_S):
            # The delay between restarts grows, as a node's does.
            process.state, process.restarts = "crashed", 1 + int(age_s**0.5)
        elif fault == "hangs":
            process.state = "unready"
        elif process.state != "ready":
            process.state, process.crashes_at = "ready", 0.0
        if role == "db" and process.state == "ready":
            self.databases[process.namespace] = image
            self.on_database_ready(process.namespace, image)

    def _status(self, pod: core.Pod, process: _Process) -> core.Pod:
        message, now = core.Pod(status=pod.status), int(self.now)
        status, is_ready = message.status, process.state == "ready"
        has_ended = process.state in ("Succeeded", "Failed")
        status.phase = process.state if has_ended else "Running"
        status.startTime.seconds = status.startTime.seconds or now
        was_ready = any(c.type == "Ready" and c.status == "True" for c in status.conditions)
        changed_at = next((c for c in status.conditions if c.type == "Ready"), None)
        since = changed_at.lastTransitionTime.seconds if changed_at else now
        earlier = pod.status.containerStatuses
        last_state = earlier[0].lastState if earlier else core.ContainerState()
        del status.conditions[:], status.containerStatuses[:]
        condition = status.conditions.add(type="Ready", status=str(is_ready))
        condition.lastTransitionTime.seconds = since if was_ready == is_ready else now
        spec = pod.spec.containers[0]
        container = status.containerStatuses.add(
            name=spec.name, image=spec.image, ready=is_ready, restartCount=process.restarts
        )
        container.containerID = f"fake://{pod.metadata.uid}"
        container.lastState.MergeFrom(last_state)
        if has_ended or process.state == "crashed":
            ended = (container.state if has_ended else container.lastState).terminated
            is_good = process.state == "Succeeded"
            ended.exitCode, ended.reason = (0, "Completed") if is_good else (1, "Error")
            ended.startedAt.seconds, ended.finishedAt.seconds = now - 1, now
        if process.state == "crashed":
            container.state.waiting.reason = "CrashLoopBackOff"
        elif not has_ended:
            container.started, container.state.running.startedAt.seconds = True, now
        return message
