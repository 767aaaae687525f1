"""Has the images of a release pulled where they will run, and finds out what they are.

An image is first pulled by its tag on all of its nodes at once. Those that got another digest than
the rest then pull the chosen one.

Images are pulled before anything stops, because their users, ports and volumes shape the plan. A
node gets a ticket for that, since a pod would need the scheduler, a quota and Pod Security.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationService,
    ApplicationSpec,
    HealthSettings,
    ImageFolder,
    ResolvedImage,
)
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.images import images
from holdfast.api.messages import copy_of
from holdfast.api.objects import affinity, readiness, slots, taints
from holdfast.api.objects.storage import claims
from holdfast.api.rpc.v1.image_pulls_pb2 import ImagePullRequest, PulledImage
from holdfast.api.values import names
from holdfast.applications.controller import candidates
from holdfast.applications.model import asset_folders, descriptions, objects
from holdfast.applications.model.http_ports import usual_port
from holdfast.applications.model.names import TOOLS_IMAGE, ObjectName
from holdfast.applications.model.users import has_named_user
from holdfast.control.cache.indexes import NODE
from holdfast.control.controllers.background import ImagePullCall
from holdfast.control.features.images import policy, pull_requests
from holdfast.control.features.images.pull_requests import NODES_MAX
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.applications.controller.candidates import CandidateObject, ReleaseCandidate
    from holdfast.applications.model.merge import Tree
    from holdfast.control.controllers.reconcile import ClusterView

COMPARED_NODES_MAX = 100
"""Among how many suitable nodes those for a new pod are chosen."""
PULLS_MAX = 64
"""The most pulls of one release at a time."""
RETRY_S = 0.5
UNREACHABLE_S = 120.0
"""How long a ready node may be unreachable, and how long the cluster may have no ready node."""


class PullProgress(NamedTuple):
    """The result of `ImagePulls.advance`."""

    calls: Sequence[ImagePullCall]
    retry_at: float | None
    waiting: Sequence[str]
    """What is happening to each unfinished image."""
    errors: Sequence[str]
    images: Mapping[str, ResolvedImage]
    """Those that are finished, by service."""


@dataclass(slots=True)
class _Image:
    """An image that the pods of one workload need."""

    subject: str
    workload: CandidateObject
    pod: core.Pod
    name: str
    """Its name in the admitted pod."""
    policy: str
    service: ApplicationService | None = None
    """The service that runs it, or None if the pod only takes files from it."""
    request: ImagePullRequest | None = None
    stored_digest: str = ""
    nodes: list[str] = field(default_factory=list)


@dataclass(slots=True)
class _Pull:
    """One request to one node."""

    result: PulledImage | ApiError | None = None
    is_running: bool = False
    retry_at: float = 0.0
    unreachable_since: float | None = None


class _NotYetError(Exception):
    """An image is not resolved yet. The argument says what is happening."""


class ImagePulls:
    """The pulls of one release. `pods` has the admitted pod of each workload."""

    def __init__(
        self,
        candidate: ReleaseCandidate,
        pods: Mapping[ObjectName, core.Pod],
        unresolved: Collection[str],
        *,
        is_undo: bool,
        is_exact: bool,
    ) -> None:
        self._candidate, self._is_undo, self._is_exact = candidate, is_undo, is_exact
        self._images = [
            image
            for each in candidate.objects
            if each.change.key in pods and not each.is_temporary
            for image in _images_of(candidate, each, pods[each.change.key], unresolved)
        ]
        self._pulls: dict[tuple[str, bytes], _Pull] = {}
        self._calls: list[ImagePullCall] = []
        self._retries: list[float] = []
        self._nodeless_since: float | None = None

    def advance(self, view: ClusterView, now: float) -> PullProgress:
        """Return the pulls to start, and what is known so far."""
        self._calls, self._retries = [], []
        waiting, errors, resolved = [], [], {}
        for image in self._images:
            try:
                result = self._resolve(view, image, now)
            except _NotYetError as pending:
                waiting.append(str(pending))
            except ApiError as error:
                errors.append(f"{image.subject}: {error.message}")
            else:
                if (service := image.service) is None:
                    continue
                resolved[service.name] = result
                if has_named_user(service.user) and not result.user:
                    key = self._candidate.key_of(service.name, "user")
                    errors.append(f'{key}: the image {service.image} has no "{service.user}"')
        return PullProgress(
            self._calls, min(self._retries, default=None), waiting, errors, resolved
        )

    def _resolve(self, view: ClusterView, image: _Image, now: float) -> ResolvedImage:
        request = image.request = image.request or _request_for(view, self._candidate.spec, image)
        if not image.nodes or not all(_is_ready(view, node) for node in image.nodes):
            image.nodes = _choose_nodes(view, image) or self._wait_for_a_node(image, now)
        self._nodeless_since = None
        pulled = self._pull_on(image.nodes, request, now)
        digest = image.stored_digest or _registry_digest(view, image, [*pulled.values()])
        if digest and not image.stored_digest and "@" not in request.image:
            exact = _pinned(request, digest)
            behind = [node for node in pulled if digest not in pulled[node].digests]
            pulled |= self._pull_on(behind, exact, now)
        if image.service is None:
            return ResolvedImage()
        if self._is_undo or self._is_exact:
            _check_unmoved(image, image.service, pulled.values())
        if self._is_undo and image.service.HasField("resolvedImage"):
            return image.service.resolvedImage
        return _resolution(image.service, pulled[image.nodes[0]], digest)

    def _wait_for_a_node(self, image: _Image, now: float) -> list[str]:
        self._nodeless_since = self._nodeless_since or now
        if now >= self._nodeless_since + UNREACHABLE_S:
            raise ApiError(Reason.UNAVAILABLE, f"no node is ready to pull {image.name}")
        self._retries.append(now + RETRY_S)
        raise _NotYetError(f"waiting for a ready node to pull {image.name}")

    def _pull_on(
        self, nodes: Sequence[str], request: ImagePullRequest, now: float
    ) -> dict[str, PulledImage]:
        """Return the image on each node. Raises _NotYetError or ApiError."""
        results = {node: self._pull(node, request, now) for node in nodes}
        for node, result in results.items():
            if isinstance(result, ApiError):
                raise ApiError(result.reason, pull_requests.failure_on(node, result))
        if pending := [node for node in nodes if results[node] is None]:
            shown = request.image.partition("@")[0]
            raise _NotYetError(f"pulling {shown} on {phrases.join_first(pending, 3)}")
        return {node: each for node, each in results.items() if isinstance(each, PulledImage)}

    def _pull(
        self, node: str, request: ImagePullRequest, now: float
    ) -> PulledImage | ApiError | None:
        """Return the result of a request, and send it if that is due. Services share requests."""
        pull = self._pulls.setdefault((node, request.SerializeToString()), _Pull())
        if isinstance(pull.result, ApiError) and pull.result.reason is Reason.UNAVAILABLE:
            pull.unreachable_since = pull.unreachable_since or now
            if now < pull.unreachable_since + UNREACHABLE_S:
                pull.result, pull.retry_at = None, now + RETRY_S
        if pull.result is not None or pull.is_running:
            return pull.result
        if now < pull.retry_at:
            self._retries.append(pull.retry_at)
        elif sum(each.is_running for each in self._pulls.values()) < PULLS_MAX:

            def on_result(result: PulledImage | ApiError) -> None:
                pull.result, pull.is_running = result, False

            pull.is_running = True
            self._calls.append(ImagePullCall(node, request, on_result))
        return None


def _images_of(
    candidate: ReleaseCandidate,
    workload: CandidateObject,
    pod: core.Pod,
    unresolved: Collection[str],
) -> Iterator[_Image]:
    """Yield the images of a workload's unresolved services, and its other new ones."""
    spec, containers = candidate.spec, [*pod.spec.initContainers, *pod.spec.containers]
    services = {
        descriptions.container_name(spec, service.name): service
        for service in spec.services
        if descriptions.workload_of(spec, service) == workload.change.key
    }
    known = {"", TOOLS_IMAGE, *_named_images(workload.change.before)}
    for container in containers:
        service = services.get(container.name)
        if service is not None and service.name in unresolved:
            subject = candidate.key_of(service.name, "image")
            yield _Image(
                subject, workload, pod, container.image, container.imagePullPolicy, service
            )
            known.add(container.image)
    sources = (volume.volumeSource.image for volume in pod.spec.volumes)
    others = {each.image: each.imagePullPolicy for each in containers}
    for name, pull_policy in (
        others | {each.reference: each.pullPolicy for each in sources}
    ).items():
        if name not in known:
            yield _Image(candidate.subject_of(workload), workload, pod, name, pull_policy)


def _named_images(workload: Tree | None) -> list[str]:
    volumes = objects.template_of(workload).get("spec", {}).get("volumes", ())
    return [
        *(each.get("image", "") for each in objects.containers_of(workload)),
        *(each.get("image", {}).get("reference", "") for each in volumes),
    ]


def _request_for(view: ClusterView, spec: ApplicationSpec, image: _Image) -> ImagePullRequest:
    """Return what a node is sent, which is only what it would get with the pod (I9)."""
    namespace, service = image.pod.metadata.namespace, image.service
    request = ImagePullRequest(namespace=namespace, image=image.name, policy=image.policy)
    if service is not None:
        request.folders.extend(asset_folders.paths_to_examine(spec, service))
    if service is not None and has_named_user(service.user):
        request.user = service.user
    elif service is not None:
        request.numeric_user = service.user
        request.own_user = descriptions.needs_image_user(service)
    if image.name.startswith(names.STORED_IMAGES):
        # A node's copy is not enough, because the pod may have to move.
        image.stored_digest = policy.find(view, namespace, names.image_name(image.name))[1].digest
        is_pinned = service is not None and _may_pin(service) and "@" not in image.name
        return _pinned(request, image.stored_digest) if is_pinned else request
    pull_requests.add_secrets(view, image.pod, request)
    return request


def _may_pin(service: ApplicationService) -> bool:
    """Return whether a service's pods may name its image by digest.

    The tag of a build comes from its contents, and what is never pulled has only its tag.
    """
    return not service.HasField("build") and service.imagePullPolicy != "Never"


def _pinned(request: ImagePullRequest, digest: str) -> ImagePullRequest:
    exact = copy_of(request)
    exact.image, exact.policy = f"{request.image}@{digest}", "IfNotPresent"
    return exact


def _registry_digest(view: ClusterView, image: _Image, pulled: Sequence[PulledImage]) -> str:
    """Return the digest by which every node can pull the image, or "" if there is none."""
    if named := image.name.partition("@")[2]:
        return named
    imported = f"{images.IMPORTS_NAMESPACE} {names.image_name(image.name)}"
    is_imported = image.policy != "Always" and view.by_index(
        images.RESOURCE, images.BY_NAME, imported
    )
    offered = [[*filter(images.DIGEST.fullmatch, each.digests)] for each in pulled]
    if image.service is None or not _may_pin(image.service) or is_imported or not all(offered):
        return ""
    running = {name.partition("@")[2] for name in _named_images(image.workload.change.before)}
    # One image can have several digests, and a change between them would only replace the pods.
    return max(
        offered[0], key=lambda digest: (sum(digest in o for o in offered), digest in running)
    )


def _resolution(service: ApplicationService, pulled: PulledImage, digest: str) -> ResolvedImage:
    is_pinned = digest and _may_pin(service) and "@" not in service.image
    timing = HealthSettings(
        intervalSeconds=pulled.health_interval_s or None,
        timeoutSeconds=pulled.health_timeout_s or None,
        retries=pulled.health_retries or None,
        startPeriodSeconds=pulled.health_start_period_s or None,
        startIntervalSeconds=pulled.health_start_interval_s or None,
    )
    return ResolvedImage(
        reference=f"{service.image}@{digest}" if is_pinned else service.image,
        digest=digest or pulled.id or None,
        user=pulled.user or None,
        onlyGroup=pulled.only_group or None,
        ports=pulled.ports,
        httpPort=usual_port(pulled.http_ports),
        volumes=pulled.volumes,
        healthCheck=pulled.health_check,
        healthSettings=timing if timing.ByteSize() else None,
        folders=[
            ImageFolder(
                path=each.path,
                digest=each.digest or None,
                hasWebFiles=each.has_web_files or None,
                hasProgram=each.has_program or None,
            )
            for each in pulled.folders[: asset_folders.FOLDERS_MAX]
        ],
    )


def _check_unmoved(
    image: _Image, service: ApplicationService, pulled: Collection[PulledImage]
) -> None:
    """Raise ApiError if an earlier image can only be named by a tag that has moved since."""
    digest = service.resolvedImage.digest
    if not digest or "@" in image.name or service.HasField("build"):
        return
    if not any(digest in (image.stored_digest, each.id, *each.digests) for each in pulled):
        message = (
            f"{image.name} has been replaced since that release: import the earlier image again"
        )
        raise ApiError(Reason.CONFLICT, message)


def _is_ready(view: ClusterView, name: str) -> bool:
    entry = view.get("nodes", "", name)
    return entry is not None and readiness.node_ready(entry.message)


def _choose_nodes(view: ClusterView, image: _Image) -> list[str]:
    """Return the nodes of a workload's pods, and for further pods those that suit them best.

    If none suits them, any node can say what the image is. The pods then report why they wait.
    """
    pod, change = image.pod, image.workload.change
    volumes = [*_volume_terms(view, pod)]

    def suits(node: core.Node) -> bool:
        labels, name = node.metadata.labels, node.metadata.name
        return (
            not node.spec.unschedulable
            and not taints.find_untolerated(node.spec.taints, pod.spec.tolerations)
            and affinity.matches_node(pod.spec, labels, name)
            and all(any(affinity.term_matches(t, labels, name) for t in terms) for terms in volumes)
        )

    def rank(node: core.Node) -> tuple[bool, int]:
        has_image = any(full_name in each.names for each in node.status.images)
        return not has_image, len(view.by_index("pods", NODE, node.metadata.name))

    def ready_nodes() -> Iterator[core.Node]:
        return filter(readiness.node_ready, (entry.message for entry in view.list("nodes")))

    full_name = names.image_name(names.image_on_node(pod.metadata.namespace, image.name))
    pods = candidates.active_pods(view, pod.metadata.namespace, change.key)
    used = (view.get("nodes", "", name) for name in sorted({each.spec.nodeName for each in pods}))
    chosen = [e.message for e in used if e and readiness.node_ready(e.message) and suits(e.message)]
    wanted = max(1, change.after["spec"].get("replicas", 1)) if change.after else 1
    wanted = NODES_MAX if slots.is_per_node(pod) else wanted
    if len(chosen) < min(wanted, NODES_MAX):
        others = (node for node in ready_nodes() if suits(node) and node not in chosen)
        chosen += sorted(islice(others, COMPARED_NODES_MAX), key=rank)[: wanted - len(chosen)]
    chosen = chosen or sorted(islice(ready_nodes(), COMPARED_NODES_MAX), key=rank)[:1]
    return [node.metadata.name for node in chosen[:NODES_MAX]]


def _volume_terms(view: ClusterView, pod: core.Pod) -> Iterator[Sequence[core.NodeSelectorTerm]]:
    """Yield, for each volume that only some nodes have, the terms that select those."""
    for name in claims.used_by(pod):
        claim = view.get(claims.CLAIMS, pod.metadata.namespace, name)
        volume = claim and view.get(claims.VOLUMES, "", claim.message.spec.volumeName)
        if volume and (terms := volume.message.spec.nodeAffinity.required.nodeSelectorTerms):
            yield terms
