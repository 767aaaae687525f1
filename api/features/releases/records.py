"""The stored form of a release, which is a Secret of the type `TYPE`.

Its data is the plan: the steps, with each object before and after. It is a Secret because the plan
contains the application's variables. Its annotations hold the rest, and the API server lets only
the release controller change `STATE` and `AUTHOR`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import lzma
from collections.abc import Iterator, Sequence
from enum import StrEnum
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api import kinds
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.releases.merge import Tree
from holdfast.api.identity import Identity
from holdfast.api.objects import release_marks
from holdfast.api.objects.release_marks import UNFINISHED

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Secret

TYPE = release_marks.RECORD_TYPE
APPLICATION = release_marks.APPLICATION
INFO = "holdfast.dev/release-info"
STATE = "holdfast.dev/release-state"
AUTHOR = "holdfast.dev/release-author"
FAILURE = "holdfast.dev/release-failure"
"""On a Deployment: when a release of its application failed, a space, and the reason."""
DATA_RESTORE_TYPE = "holdfast.dev/data-restore"
"""The type of the Secret that exists while an undo returns an application's volumes to a backup."""
CONTROLLER = "release-controller"
KEPT_MAX = 10
"""How many finished releases of an application are kept, besides the newest good one."""
PLAN_BYTES_MAX = 8 << 20
STORED_BYTES_MAX = 1000 << 10
"""The limits on a plan, before and after compression."""
API_VERSIONS = {
    "NetworkPolicy": "networking.k8s.io/v1",
    "PersistentVolumeClaim": "v1",
    "Secret": "v1",
    "ConfigMap": "v1",
    "Service": "v1",
    "Job": "batch/v1",
    "Deployment": "apps/v1",
    "CronJob": "batch/v1",
    "Ingress": "networking.k8s.io/v1",
}
"""The kinds that a release can change, in the order in which they are written."""
CLAIM = "PersistentVolumeClaim"
WORKLOADS = ("Job", "Deployment", "CronJob")

ObjectName = tuple[str, str]
"""The kind and the name of an object in the application's namespace."""

_PLAN_KEY = "plan"
_DECODER_BYTES_MAX = 16 << 20


class ObjectChange(NamedTuple):
    """What a release does to one object. None stands for an object that does not exist."""

    kind: str
    name: str
    before: Tree | None
    after: Tree | None
    fallback: Tree | None
    """What a failure or an undo returns to. It differs from `before` if an unfinished release,
    which this one supersedes, has changed the object."""

    @property
    def key(self) -> ObjectName:
        """The object's kind and name."""
        return self.kind, self.name

    @property
    def resource(self) -> str:
        """The object's resource, such as "deployments.apps"."""
        return resource_of(self.kind)


class StepPurpose(StrEnum):
    """What a step of a release is for."""

    PREPARE = "Prepare"
    """Volumes, and the services that a release command needs, such as a database."""
    BACKUP = "Backup"
    """A backup of the namespace. It has no changes, and awaits no workload: `awaited` has those
    whose volumes the release commands may change."""
    COMMAND = "Command"
    """A release command's Job, and temporary copies of the new configuration for it."""
    ROLLOUT = "Rollout"
    """All other objects. It is the last step, and lasts until the rollback windows have closed."""


class ReleaseStep(NamedTuple):
    """Changes that are written together."""

    purpose: StepPurpose
    changes: Sequence[ObjectChange]
    awaited: Sequence[ObjectName]
    """The Deployments that must be ready, and the Jobs that must complete, for the step to end."""


class ReleasePlan(NamedTuple):
    """All that a release does."""

    steps: Sequence[ReleaseStep]
    is_first: bool = False
    """Whether nothing has served yet. A failure then keeps the new objects, to be examined."""

    def lasting_changes(self) -> Iterator[ObjectChange]:
        """Yield the changes that outlast the release."""
        for step in self.steps:
            if step.purpose is not StepPurpose.COMMAND:
                yield from step.changes


class ReleasePhase(StrEnum):
    """How far a release has come."""

    RELEASING = "Releasing"
    ROLLING_BACK = "RollingBack"
    SUCCEEDED = "Succeeded"
    FAILED = "Failed"
    SUPERSEDED = "Superseded"
    """The next release took over during the last step."""


IN_EFFECT = (ReleasePhase.SUCCEEDED, ReleasePhase.RELEASING)


class ReleaseState(NamedTuple):
    """The progress of a release, from which a new leader continues."""

    phase: ReleasePhase = ReleasePhase.RELEASING
    step: int = 0
    """The index of the present step, or of the one that failed."""
    written: int = 0
    """How many changes of the step, or of the rollback, have been written."""
    is_written: bool = False
    """Whether all of them have."""
    since: float = 0.0
    """When the step or phase began, in Unix seconds."""
    message: str = ""
    """Why it failed."""
    culprit: str = ""
    """The workload that failed, such as "Deployment/web"."""
    pods: str = ""
    """The label selector of the pods whose logs may show the cause."""
    is_live: bool = False
    """Whether all pods are new and ready, and only the rollback windows are still open."""
    backup: str = ""
    """The name of the Backup that it has begun."""
    stopping: str = ""
    """The name of the pod for which it waits, because another workload is to get its volume."""

    @property
    def awaited_stop(self) -> str:
        """A clause about `stopping`, or ""."""
        return self.stopping and f"waits for pod/{self.stopping} to stop and free its volume"

    @property
    def is_finished(self) -> bool:
        """Whether the release will change nothing more."""
        return self.phase not in (ReleasePhase.RELEASING, ReleasePhase.ROLLING_BACK)


class ReleaseInfo(NamedTuple):
    """What the client says about a release."""

    number: int
    summary: str = ""
    """What it does, such as "deploy" or "set DEBUG"."""
    commit: str = ""
    supersedes: int = 0
    """The number of the unfinished release whose changes it builds on, or 0."""


class StoredRelease(NamedTuple):
    """A release, without its plan."""

    secret: Secret
    info: ReleaseInfo
    state: ReleaseState
    author: Identity | None
    """None if the cluster was too old to record it, and therefore to carry the release out."""

    @property
    def name(self) -> str:
        """The name of its Secret."""
        return self.secret.metadata.name

    def plan(self) -> ReleasePlan:
        """Decode the plan. Raises ApiError if it is damaged, or was too large to keep."""
        try:
            return _decode_plan(self.secret.data.get(_PLAN_KEY, b""))
        except (ValueError, TypeError, KeyError, RecursionError, lzma.LZMAError):
            message = f"release {self.info.number} has no valid record of its changes"
            raise ApiError(Reason.INVALID, message) from None


def resource_of(kind: str) -> str:
    """Return the resource of one of the kinds in `API_VERSIONS`."""
    return kinds.by_kind(API_VERSIONS[kind], kind).resource


def release_name(application: str, number: int) -> str:
    """Return the name of a release's Secret. The application's name must be a DNS label."""
    return f"{application}-release-{number}"


def application_of(release: str) -> str:
    """Return the application in a result of `release_name`."""
    return release.rpartition("-release-")[0]


def data_restore_name(application: str) -> str:
    """Return the name of an application's Secret of the type `DATA_RESTORE_TYPE`."""
    return f"{application}-data-restore"


def read(secret: Secret) -> StoredRelease | None:
    """Return the release in a Secret, or None if it is not a valid one."""
    annotations = secret.metadata.annotations
    if secret.type != TYPE:
        return None
    try:
        info = _decode_fields(ReleaseInfo(0), annotations.get(INFO, ""))
        state = _decode_fields(ReleaseState(), annotations.get(STATE, "{}"))
        author = _decode_author(annotations.get(AUTHOR, "")) if AUTHOR in annotations else None
    except (ValueError, TypeError, KeyError, AttributeError, OverflowError, RecursionError):
        return None
    return StoredRelease(secret, info, state, author) if info.number > 0 else None


def history(secrets: Sequence[Secret]) -> list[StoredRelease]:
    """Return the releases among one application's Secrets, oldest first."""
    return sorted(filter(None, map(read, secrets)), key=lambda release: release.info.number)


def to_secret(application: str, namespace: str, info: ReleaseInfo, plan: ReleasePlan) -> Secret:
    """Return the Secret of a new release. It lacks the plan if that is over the limits."""
    from holdfast.api.core.v1.core_pb2 import Secret

    secret = Secret(type=TYPE, immutable=True)
    secret.metadata.name = release_name(application, info.number)
    secret.metadata.namespace = namespace
    secret.metadata.labels.update({APPLICATION: application})
    secret.metadata.annotations.update({INFO: _encode_fields(info)})
    text = json.dumps(plan, separators=(",", ":")).encode()
    # An object occurs up to three times, further apart than zlib can see.
    data = lzma.compress(text, preset=2) if len(text) <= PLAN_BYTES_MAX else None
    if data is not None and len(data) <= STORED_BYTES_MAX:
        secret.data.update({_PLAN_KEY: data})
    return secret


def set_state(secret: Secret, state: ReleaseState) -> None:
    """Record a release's state in its Secret."""
    secret.metadata.annotations.update({STATE: _encode_fields(state)})
    if state.is_finished:
        secret.metadata.labels.pop(UNFINISHED, None)
    else:
        secret.metadata.labels.update({UNFINISHED: "true"})


def encode_author(author: Identity) -> str:
    """Return the value of the annotation `AUTHOR`."""
    return json.dumps(author.to_user_info(), separators=(",", ":"))


def _decode_author(text: str) -> Identity:
    tree = json.loads(text)
    extra = tuple((str(key), tuple(map(str, tree["extra"][key]))) for key in tree.get("extra", ()))
    groups = tuple(map(str, tree["groups"]))
    return Identity(str(tree["username"]), groups, str(tree.get("uid", "")), extra)


def _encode_fields(record: ReleaseInfo | ReleaseState) -> str:
    fields = {name: value for name, value in record._asdict().items() if value}
    return json.dumps(fields, separators=(",", ":"))


def _decode_fields(defaults: Any, text: str) -> Any:
    """Return `defaults` with the fields of a JSON object, each converted to its default's type."""
    tree = json.loads(text)
    known = {name: tree.get(name, default) for name, default in defaults._asdict().items()}
    return defaults._make(type(getattr(defaults, name))(known[name]) for name in known)


def _decode_plan(data: bytes) -> ReleasePlan:
    text = lzma.LZMADecompressor(memlimit=_DECODER_BYTES_MAX).decompress(data, PLAN_BYTES_MAX)
    steps, is_first = json.loads(text)
    plan = ReleasePlan([_decode_step(*step) for step in steps], bool(is_first))
    if not plan.steps or plan.steps[-1].purpose is not StepPurpose.ROLLOUT:
        raise ValueError("the last step must be the rollout")
    return plan


def _decode_step(purpose: str, changes: list[Any], awaited: list[Any]) -> ReleaseStep:
    step = ReleaseStep(
        StepPurpose(purpose),
        [ObjectChange(*change) for change in changes],
        [(kind, str(name)) for kind, name in awaited if kind in ("Job", "Deployment")],
    )
    for change in step.changes:
        header = API_VERSIONS[change.kind], change.kind, str(change.name)
        for tree in (change.before, change.after, change.fallback):
            if tree is not None and header != (
                tree["apiVersion"],
                tree["kind"],
                tree["metadata"]["name"],
            ):
                raise ValueError("an object is not the one that its change names")
    return step


def undo_range(
    history: Sequence[StoredRelease], number: int = 0
) -> tuple[StoredRelease | None, list[StoredRelease]]:
    """Return the release that an undo returns to, and those that it takes back, newest first.

    The first is None for the state in which the oldest release found the application.
    """
    effective = [release for release in history if release.state.phase in IN_EFFECT]
    # One that is being rolled out has taken over the changes of any unfinished one before it.
    effective[:-1] = [release for release in effective[:-1] if release.state.is_finished]
    if not number:
        if not effective or effective[-1].plan().is_first:
            raise ApiError(Reason.NOT_FOUND, "there is no earlier release to return to")
        return next(iter(effective[-2:-1]), None), effective[-1:]
    for index, release in enumerate(effective):
        if release.info.number == number and release.state.is_finished:
            return release, effective[:index:-1]
    listed = ", ".join(str(each.info.number) for each in effective if each.state.is_finished)
    message = f"release {number} is not among those that have succeeded: {listed or 'none'}"
    raise ApiError(Reason.NOT_FOUND, message)
