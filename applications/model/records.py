"""What the cluster keeps of an application's releases, and how to read it.

An ApplicationRelease has all that the role `view` may know. Secrets have the rest: the values that
a request brings along, and the record that the leader makes of each release that gets a number.
The release's status has the record's digest, and only the leader writes that status.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import hashlib
import json
import lzma
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import TYPE_CHECKING, Any, NamedTuple

from google.protobuf.message import DecodeError

from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationOverrides,
    ApplicationRelease,
    ApplicationReleaseSpec,
    ApplicationSpec,
    ApplicationValues,
    ReleaseUndo,
)
from holdfast.api.core.v1.core_pb2 import Secret
from holdfast.api.errors import ApiError, Reason
from holdfast.api.messages import copy_of
from holdfast.api.objects import release_marks
from holdfast.applications.model import roles
from holdfast.applications.model.descriptions import Description, ReleaseTask
from holdfast.applications.model.names import API_VERSIONS, RESOURCES, ObjectName

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.applications.model.merge import Tree

APPLICATION = release_marks.APPLICATION
VALUES_TYPE = "holdfast.dev/release-values"
RECORD_TYPE = "holdfast.dev/release-record"
DATA_RESTORE_TYPE = "holdfast.dev/data-restore"
"""The type of the Secret that exists while an undo returns an application's volumes to a backup."""
CONTROLLER = "release-controller"
KEPT_MAX = 10
"""How many numbered releases of an application are kept, besides the newest good one."""
UNFINISHED_MAX = 20
"""How many releases of an application may wait or run at once."""
PART_BYTES_MAX = 900 << 10
STORED_BYTES_MAX = 8 << 20
"""The limits on one Secret, and on all those of a request's values or of a record."""
VALUES_BYTES_MAX = 8 << 20
RECORD_BYTES_MAX = 48 << 20
"""The limits on values and on a record, before compression."""

SecretsByName = Mapping[str, Secret]

_PART_KEY = "part"
_WINDOW_BYTES_MAX = 4 << 20
"""Similar objects lie further apart than zlib can see."""
_DECODER_BYTES_MAX = 32 << 20
_DAMAGE = (ValueError, TypeError, LookupError, RecursionError, DecodeError, lzma.LZMAError)


class ReleasePhase(StrEnum):
    """How far a release has come."""

    QUEUED = "Queued"
    RESOLVING = "Resolving"
    """Its images are pulled, and its objects are checked. Nothing has changed yet."""
    RELEASING = "Releasing"
    WATCHING = "Watching"
    """All pods are new and ready, but a failure would still take the release back."""
    ROLLING_BACK = "RollingBack"
    SUCCEEDED = "Succeeded"
    FAILED = "Failed"
    SUPERSEDED = "Superseded"
    """The next release took over during the last step."""
    REFUSED = "Refused"
    UNCHANGED = "Unchanged"


IN_EFFECT = (ReleasePhase.RELEASING, ReleasePhase.WATCHING, ReleasePhase.SUCCEEDED)
FAILING = (ReleasePhase.ROLLING_BACK, ReleasePhase.FAILED)


class StepPurpose(StrEnum):
    """What a step of a release is for."""

    PREPARE = "Prepare"
    """What the later steps need, such as the volumes and the database of a release command."""
    BACKUP = "Backup"
    """A backup of the namespace. Its objects are the workloads whose data a command may change."""
    COMMAND = "Command"
    """A release command's Job, and temporary copies of the new configuration for it."""
    ASSETS = "Assets"
    """The Job that gives a volume the assets of a new image."""
    STOP = "Stop"
    """The workloads whose volumes the next step gives to others are scaled to 0."""
    ROLLOUT = "Rollout"
    """All other objects. It is the last step of a rollback, and of a release without a check.

    A second one has the workers that wait for the servers, and awaits all that the first did.
    """
    CHECK = "Check"
    """A check's Job. The step also awaits all that the rollout did, so that the watch covers it."""


TASKS: Mapping[str, ReleaseTask] = {
    StepPurpose.COMMAND: ReleaseTask.COMMAND,
    StepPurpose.CHECK: ReleaseTask.CHECK,
}
"""What the steps run whose last object is a Job, and whose objects go with their release."""


class RecordedObject(NamedTuple):
    """An object as the compiler has described it, which is the base of the next merge."""

    tree: Tree
    """The result of `objects.tree_of`."""
    service: str = ""
    """The service to which it belongs, or "" if services share it."""


class ObjectChange(NamedTuple):
    """What a release does to one object. None stands for an object that does not exist."""

    kind: str
    name: str
    before: Tree | None
    after: Tree | None
    fallback: Tree | None
    """What a rollback returns to. It differs from `before` if an earlier step, or an unfinished
    release that this one supersedes, has changed the object."""
    cause: str = ""
    """Why it changes, such as "its image has changed"."""

    @property
    def key(self) -> ObjectName:
        """The object's kind and name."""
        return self.kind, self.name

    @property
    def resource(self) -> str:
        """The object's resource, such as "deployments.apps"."""
        return resource_of(self.kind)


class PlannedStep(NamedTuple):
    """Changes that are written together."""

    purpose: StepPurpose
    cause: str
    changes: Sequence[ObjectChange]
    """They include the objects that stay as they are."""
    awaited: Sequence[ObjectName] = ()
    """What must be ready, have completed or have stopped for the step to end."""


class ReleaseRecord(NamedTuple):
    """What a release makes of an application, and how."""

    description: Description
    objects: Mapping[ObjectName, RecordedObject]
    """They include the claims and the variables that services have left behind."""
    steps: Sequence[PlannedStep] = ()
    fallback: ReleaseRecord | None = None
    """What is in effect after a rollback. It has no steps and no fallback of its own."""
    is_first: bool = False
    """Whether nothing has served yet. A failure then keeps the new objects, to be examined."""
    is_watched: bool = False
    """Whether it starts pods, which are watched for a while after they are ready."""
    old_addresses: Sequence[str] = ()
    """The services whose pods started before names had stable addresses."""


class StoredRecord(NamedTuple):
    """The values of `status.recordSecrets` and `status.recordDigest` come from this."""

    secrets: Sequence[Secret]
    digest: str


class ReleaseBasis(NamedTuple):
    """What a release builds on."""

    history: Sequence[ApplicationRelease] = ()
    """The result of `history`."""
    previous: ReleaseRecord | None = None
    """What is in effect, or is being rolled out."""
    target: ReleaseRecord | None = None
    """The record of the release to which an undo returns."""


def resource_of(kind: str) -> str:
    """Return the resource of one of the kinds in `API_VERSIONS`."""
    return RESOURCES[kind]


def lasting_changes(steps: Iterable[PlannedStep]) -> Iterator[ObjectChange]:
    """Yield the changes that outlast a release, in order."""
    for step in steps:
        if step.purpose not in (*TASKS, StepPurpose.ASSETS, StepPurpose.BACKUP):
            yield from step.changes


def data_restore_name(application: str) -> str:
    """Return the name of an Application's Secret of the type `DATA_RESTORE_TYPE`."""
    return f"{application}-data-restore"


def is_finished(release: ApplicationRelease) -> bool:
    """Return whether a release will change nothing more."""
    return release.status.phase not in release_marks.UNFINISHED_PHASES


def is_written(release: ApplicationRelease) -> bool:
    """Return whether the present step of a release has written all its objects."""
    status = release.status
    has_step = status.step < len(status.steps)
    return has_step and status.written >= len(status.steps[status.step].objects)


def is_busy(release: ApplicationRelease) -> bool:
    """Return whether the next release must wait, because this one is not in its last step yet."""
    is_last_step = release.status.step == len(release.status.steps) - 1
    return not is_finished(release) and not (is_last_step and is_written(release))


def history(releases: Iterable[ApplicationRelease]) -> list[ApplicationRelease]:
    """Return those of one application's releases that have a number, oldest first."""
    numbered = (release for release in releases if release.status.number)
    return sorted(numbered, key=lambda release: release.status.number)


def find(history: Sequence[ApplicationRelease], number: int) -> ApplicationRelease | None:
    """Return the release of that number, or None."""
    return next((release for release in history if release.status.number == number), None)


def was_rolled_back(release: ApplicationRelease) -> bool:
    """Return whether a release is being taken back, or has been. A first one never is."""
    return release.status.phase in FAILING and release.status.rollbackStep > 0


def describe_failure(release: ApplicationRelease) -> str:
    """Return a sentence about a release that has failed or was refused."""
    status = release.status
    if status.phase == ReleasePhase.REFUSED:
        return f"the release was refused: {status.message}"
    outcome = "was rolled back" if is_finished(release) else "is being rolled back"
    outcome = outcome if was_rolled_back(release) else "has failed"
    return f"release {status.number} {outcome}: {status.message}"


def in_effect(history: Sequence[ApplicationRelease]) -> ApplicationRelease | None:
    """Return the release whose description runs or is being rolled out, or None."""
    if history and was_rolled_back(history[-1]):
        return find(history, history[-1].status.fallback)
    return history[-1] if history else None


def has_served(release: ApplicationRelease) -> bool:
    """Return whether all of a release has run without failing, so that an undo can return to it."""
    status = release.status
    return status.served or status.phase in (ReleasePhase.WATCHING, ReleasePhase.SUCCEEDED)


def _not_rolled_back(history: Sequence[ApplicationRelease]) -> list[ApplicationRelease]:
    """Leave out the releases that were rolled back, and those from which they had taken over."""
    spans = [(r.status.fallback, r.status.number) for r in history if was_rolled_back(r)]
    return [r for r in history if not any(low < r.status.number <= high for low, high in spans)]


def undone_by(history: Sequence[ApplicationRelease]) -> dict[int, int]:
    """Return the number of each release that was undone, with that of the first undo past it."""
    remaining = _not_rolled_back(history)
    return {
        each.status.number: undo.status.number
        for undo in reversed(remaining)
        if undo.spec.HasField("undo")
        for each in remaining
        if undo.spec.undo.target < each.status.number < undo.status.number
    }


def served_before(history: Sequence[ApplicationRelease], number: int) -> int:
    """Return the last release before `number` that has served and was not taken back, or 0."""
    served = {each.status.number for each in _not_rolled_back(history) if has_served(each)}
    return max((each for each in served - undone_by(history).keys() if each < number), default=0)


def undo_of(history: Sequence[ApplicationRelease], number: int = 0) -> ReleaseUndo:
    """Return the request to go back to release `number`, or to the previous one. Raises ApiError.

    While an undo is under way, the previous release is its target, so that a repeated command does
    not take the undo back.
    """
    current = in_effect(history)
    good = [each.status.number for each in history if has_served(each)]
    if number and number not in good:
        listed = ", ".join(map(str, good)) or "none"
        message = f"release {number} is not among those that have served: {listed}"
        raise ApiError(Reason.NOT_FOUND, message)
    if not number and current is not None:
        number = served_before(history, current.status.number)
        if current.spec.HasField("undo") and not is_finished(current):
            number = current.spec.undo.target
    if not number or current is None:
        raise ApiError(Reason.NOT_FOUND, "there is no earlier release to return to")
    return ReleaseUndo(target=number, current=current.status.number)


def value_secrets(
    application: str, namespace: str, values: ApplicationValues, token: str
) -> list[Secret]:
    """Return the Secrets for `spec.valueSecrets`, of which there is at least one. Raises ApiError.

    `application` is the Application's name, and `token` a random word that makes the names unique.
    The leader deletes the Secrets when it no longer needs them.
    """
    data = _compress(values.SerializeToString(deterministic=True), VALUES_BYTES_MAX, "values")
    return _split(data, VALUES_TYPE, application, namespace, f"{application}-values-{token}")


def check_values_size(size_bytes: int) -> None:
    """Raise ApiError if a request's serialized values are larger than the limit."""
    if size_bytes > VALUES_BYTES_MAX:
        raise _too_large(VALUES_BYTES_MAX, "values")


def read_values(request: ApplicationReleaseSpec, secrets: SecretsByName) -> ApplicationValues:
    """Return the values that a request brings along. Raises ApiError."""
    if not request.valueSecrets:
        return ApplicationValues()
    data = _join(request.valueSecrets, VALUES_TYPE, secrets, "spec.valueSecrets")
    try:
        return ApplicationValues.FromString(_decompress(data, VALUES_BYTES_MAX))
    except _DAMAGE:
        message = "spec.valueSecrets: their contents are damaged, or are larger than the limit"
        raise ApiError(Reason.INVALID, message) from None


def store(record: ReleaseRecord, release: ApplicationRelease) -> StoredRecord:
    """Return the Secrets for a release's record. Raises ApiError if it is too large."""
    encoder = _Encoder()
    root = encoder.record(record)
    text = f"[{_serialize(root)},[{','.join(encoder.table)}]]"
    data = _compress(text.encode(), RECORD_BYTES_MAX, "objects and values")
    digest, meta = hashlib.sha256(data).hexdigest(), release.metadata
    token = hashlib.sha256(f"{meta.name} {digest}".encode()).hexdigest()[:10]
    prefix = f"{release.spec.application}-record-{token}"
    return StoredRecord(
        _split(data, RECORD_TYPE, release.spec.application, meta.namespace, prefix), digest
    )


def load(release: ApplicationRelease, secrets: SecretsByName) -> ReleaseRecord:
    """Return a release's record. Raises ApiError if that is missing or has been changed."""
    status, subject = release.status, f"the record of release {release.status.number}"
    data = _join(status.recordSecrets, RECORD_TYPE, secrets, subject)
    try:
        if hashlib.sha256(data).hexdigest() != status.recordDigest:
            raise ValueError("the digest differs")
        root, table = json.loads(_decompress(data, RECORD_BYTES_MAX))
        return _Decoder(table).record(root)
    except _DAMAGE:
        raise ApiError(Reason.INVALID, f"{subject} is damaged") from None


def load_in_effect(
    history: Sequence[ApplicationRelease], secrets: SecretsByName
) -> ReleaseRecord | None:
    """Return the record of what runs or is being rolled out, or None. Raises ApiError.

    It reads the Secrets of the newest release, which also say what a rollback has left running.
    """
    if not history:
        return None
    record = load(history[-1], secrets)
    return record.fallback if was_rolled_back(history[-1]) else record


def basis_secrets(
    request: ApplicationReleaseSpec, history: Sequence[ApplicationRelease]
) -> list[str]:
    """Return the names of the Secrets that `load_basis` reads."""
    releases = (*history[-1:], find(history, request.undo.target))
    return [name for each in releases if each is not None for name in each.status.recordSecrets]


def load_basis(
    request: ApplicationReleaseSpec, history: Sequence[ApplicationRelease], secrets: SecretsByName
) -> ReleaseBasis:
    """Return what a request builds on. Raises ApiError.

    A description needs no earlier one, so a lost record does not keep it from being released.
    """
    try:
        previous = load_in_effect(history, secrets)
    except ApiError as error:
        if not request.HasField("description"):
            raise ApiError(error.reason, f"{error.message}: deploy the application again") from None
        previous = None
    target = find(history, request.undo.target)
    return ReleaseBasis(history, previous, None if target is None else load(target, secrets))


def _compress(data: bytes, bytes_max: int, subject: str) -> bytes:
    # A window that is larger than the data only takes time to clear.
    window_bytes = min(max(len(data), 4 << 10), _WINDOW_BYTES_MAX)
    fast = [{"id": lzma.FILTER_LZMA2, "preset": 0, "dict_size": window_bytes}]
    if len(data) > bytes_max or len(data := lzma.compress(data, filters=fast)) > STORED_BYTES_MAX:
        raise _too_large(bytes_max, subject)
    return data


def _too_large(bytes_max: int, subject: str) -> ApiError:
    limits = f"{bytes_max >> 20} MiB, or {STORED_BYTES_MAX >> 20} MiB after compression"
    return ApiError(Reason.TOO_LARGE, f"the application's {subject} are larger than {limits}")


def _decompress(data: bytes, bytes_max: int) -> bytes:
    decompressor = lzma.LZMADecompressor(memlimit=_DECODER_BYTES_MAX)
    result = decompressor.decompress(data, bytes_max + 1)
    if not decompressor.eof:
        raise ValueError("the data is incomplete or too large")
    return result


def _split(data: bytes, type_: str, application: str, namespace: str, prefix: str) -> list[Secret]:
    secrets = []
    for index, start in enumerate(range(0, len(data), PART_BYTES_MAX)):
        part = data[start : start + PART_BYTES_MAX]
        secret = Secret(type=type_, immutable=True, data={_PART_KEY: part})
        secret.metadata.name, secret.metadata.namespace = f"{prefix}-{index}", namespace
        secret.metadata.labels.update({APPLICATION: application})
        secrets.append(secret)
    return secrets


def _join(names: Sequence[str], type_: str, secrets: SecretsByName, subject: str) -> bytes:
    for name in names:
        if name not in secrets or secrets[name].type != type_:
            message = f'{subject}: there is no Secret "{name}" of the type {type_}'
            raise ApiError(Reason.NOT_FOUND, message)
    return b"".join(secrets[name].data.get(_PART_KEY, b"") for name in names)


def _serialize(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


class _Encoder:
    """Turns a record into JSON. Objects and messages go into a table, which has each only once."""

    def __init__(self) -> None:
        self.table: dict[str, int] = {}
        # Most trees come several times. Each is kept here, so that no other gets its id.
        self._seen: dict[int, tuple[object, int]] = {}

    def record(self, record: ReleaseRecord) -> object:
        spec, values, overrides = record.description
        shared = copy_of(values)
        shared.ClearField("services")
        return {
            "spec": self._message(spec),
            "values": [*map(self._message, values.services)],
            "sharedValues": self._message(shared),
            "overrides": self._message(overrides),
            "objects": [(self._index(tree), service) for tree, service in record.objects.values()],
            "steps": [
                (step.purpose, step.cause, [*map(self._change, step.changes)], [*step.awaited])
                for step in record.steps
            ],
            "fallback": record.fallback and self.record(record.fallback),
            "isFirst": record.is_first,
            "isWatched": record.is_watched,
            "oldAddresses": sorted(record.old_addresses),
        }

    def _change(self, change: ObjectChange) -> object:
        trees = map(self._index, (change.before, change.after, change.fallback))
        return change.kind, change.name, change.cause, *trees

    def _message(self, message: Message) -> int:
        return self._index(base64.b64encode(message.SerializeToString(deterministic=True)).decode())

    def _index(self, value: Tree | str | None) -> int:
        if id(value) not in self._seen:
            self._seen[id(value)] = value, self.table.setdefault(_serialize(value), len(self.table))
        return self._seen[id(value)][1]


class _Decoder:
    """The reverse of `_Encoder`. Its methods raise one of `_DAMAGE`."""

    def __init__(self, table: Sequence[Any]) -> None:
        self._table = table

    def record(self, root: Tree) -> ReleaseRecord:
        values = ApplicationValues()
        if "sharedValues" in root:
            values.MergeFromString(self._bytes(root["sharedValues"]))
        for index in root["values"]:
            values.services.add().MergeFromString(self._bytes(index))
        spec = ApplicationSpec.FromString(self._bytes(root["spec"]))
        roles.store(spec)  # A record from before format 14 has none.
        overrides = ApplicationOverrides.FromString(self._bytes(root["overrides"]))
        objects = (RecordedObject(self._table[index], name) for index, name in root["objects"])
        return ReleaseRecord(
            Description(spec, values, overrides),
            {_key_of(each.tree): each for each in objects},
            [self._step(*step) for step in root["steps"]],
            root["fallback"] and self.record(root["fallback"]),
            bool(root["isFirst"]),
            bool(root["isWatched"]),
            [*map(str, root["oldAddresses"])],
        )

    def _step(self, purpose: str, cause: str, changes: Any, awaited: Any) -> PlannedStep:
        decoded = [self._change(*change) for change in changes]
        return PlannedStep(StepPurpose(purpose), cause, decoded, [*map(tuple, awaited)])

    def _change(self, kind: str, name: str, cause: str, *indexes: int) -> ObjectChange:
        before, after, fallback = trees = [self._table[index] for index in indexes]
        if any(tree is not None and _key_of(tree) != (kind, name) for tree in trees):
            raise ValueError("an object is not the one that its change names")
        return ObjectChange(kind, name, before, after, fallback, cause)

    def _bytes(self, index: int) -> bytes:
        return base64.b64decode(self._table[index])


def _key_of(tree: Tree) -> ObjectName:
    if API_VERSIONS[tree["kind"]] != tree["apiVersion"]:
        raise ValueError("a release does not write this kind")
    return tree["kind"], tree["metadata"]["name"]


class ServiceAction(StrEnum):
    """The values of `ServiceChange.action`."""

    ADDED = "Added"
    CHANGED = "Changed"
    REMOVED = "Removed"
    UNCHANGED = "Unchanged"
