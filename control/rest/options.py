"""Parse and validate the options of lists, writes and deletes from a request's query and body.

Invalid values are rejected as in Kubernetes, with an error that names the option.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.errors import ApiError, Cause, CauseReason, Reason, invalid
from holdfast.api.meta.v1 import meta_pb2
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.api.values import times
from holdfast.control.registry.metadata import MANAGER_CHARACTERS_MAX
from holdfast.control.rest import bodies, paths
from holdfast.control.rest.bodies import FieldValidation

if TYPE_CHECKING:
    from collections.abc import Iterable

    from holdfast.control.rest.messages import RestRequest

_MATCHES = ("Exact", "NotOlderThan")
_PROPAGATIONS = {
    "Background": wire.BACKGROUND,
    "Foreground": wire.FOREGROUND,
    "Orphan": wire.ORPHAN,
}
_DEFAULT_PROPAGATION = {"jobs.batch": "Orphan", "replicationcontrollers": "Orphan"}
"""The resources whose default propagation policy is not Background."""
_LONG_RUNNING = ("attach", "exec", "log", "portforward", paths.PROXY)
"""The subresources to which `timeout` does not apply."""
_DELETE_OPTIONS = ("", "DeleteOptions")
"""The (apiVersion, kind) of a delete's body. The apiVersion is empty, because any is accepted."""
_KINDS = {"POST": "CreateOptions", "PUT": "UpdateOptions", "PATCH": "PatchOptions"}
"""Kubernetes' kind for the options of each write method. Other methods use DeleteOptions."""


class ListRevision(NamedTuple):
    """The revision that a list asks for."""

    revision: int | None
    """None means the latest revision, and 0 means any."""
    exact: bool
    """Whether only this revision will do, rather than this or a newer one."""


def list_revision(request: RestRequest) -> ListRevision:
    """Return the revision that a list asks for. Raises ApiError BadRequest or Invalid."""
    request.number("timeoutSeconds")  # validated, but not used
    match, revision = request.parameter("resourceVersionMatch"), request.number("resourceVersion")
    continues = bool(request.parameter("continue"))
    if match:
        if revision is None:
            raise forbidden_option("resourceVersionMatch", "requires a resourceVersion")
        if continues:
            raise forbidden_option("resourceVersionMatch", "cannot be combined with continue")
        if match not in _MATCHES:
            raise _unsupported_error("ListOptions", "resourceVersionMatch", match, _MATCHES)
        if match == "Exact" and not revision:
            raise forbidden_option("resourceVersionMatch", "Exact needs a resourceVersion above 0")
    if "sendInitialEvents" in request.query:
        raise forbidden_option("sendInitialEvents", "is allowed only for watches")
    if continues and revision:
        message = "resourceVersion cannot be combined with continue: it applies to the first page"
        raise ApiError(Reason.BAD_REQUEST, message)
    return ListRevision(revision, match == "Exact")


def write_options(request: RestRequest) -> wire.WriteOptions:
    """Return the options of a write. Raises ApiError Invalid."""
    query = request.query
    manager = request.parameter("fieldManager") if query else ""
    write = wire.WriteOptions(
        field_manager=manager or _manager(request.headers.get("User-Agent", ""))
    )
    if "dryRun" in query:
        write.dry_run = _is_dry_run(query["dryRun"], _kind(request))
    return write


def wait_s(request: RestRequest) -> float:
    """Return the `wait` option of a write, in seconds. Raises ApiError BadRequest."""
    text = request.parameter("wait")
    try:
        return times.parse_field_duration_s(text)
    except ValueError:
        message = f'wait must be a duration such as 60s or 5m, not "{text[:40]}"'
        raise ApiError(Reason.BAD_REQUEST, message) from None


def check_timeout(request: RestRequest) -> None:
    """Raise ApiError BadRequest if `timeout` is not a duration, except in watches and streams."""
    text = request.parameter("timeout")
    try:
        times.parse_duration(text or "0s")
    except ValueError:
        attributes = paths.request_attributes(request)
        if attributes.verb != "watch" and attributes.subresource not in _LONG_RUNNING:
            message = (
                "invalid timeout specified in the request URL: "
                f'it must be a duration such as 30s, not "{text[:40]}"'
            )
            raise ApiError(Reason.BAD_REQUEST, message) from None


@lru_cache(maxsize=32)
def _manager(agent: str) -> str:
    """Derive the default field manager from the User-Agent, as Kubernetes does."""
    return "".join(filter(str.isprintable, agent.partition("/")[0]))[:MANAGER_CHARACTERS_MAX]


def field_validation(request: RestRequest) -> FieldValidation:
    """Return the fieldValidation mode, which defaults to Warn. Raises ApiError Invalid."""
    text = request.parameter("fieldValidation")
    if not text:
        return FieldValidation.WARN
    if text not in list(FieldValidation):
        raise _unsupported_error(_kind(request), "fieldValidation", text, FieldValidation)
    return FieldValidation(text)


def is_forced(request: RestRequest, *, applies: bool) -> bool:
    """Return the `force` option. `applies` says whether the patch is a server-side apply.

    Raises ApiError Invalid if any other type of patch sets the option.
    """
    if "force" in request.query and not applies:
        raise forbidden_option("force", "may be specified only for an apply patch", _kind(request))
    return request.flag("force")


def delete_options(
    request: RestRequest, resource: str, decoded_options: meta_pb2.DeleteOptions | None = None
) -> wire.DeleteOptions:
    """Return the options of a delete, from the body or else from the query.

    `decoded_options` holds options that the caller has already decoded, such as an Eviction's, and
    is used instead of the body if given. Raises ApiError BadRequest or Invalid.
    """
    if decoded_options is None:
        decoded_options = _decode_delete_options(request)
    policy = decoded_options.propagationPolicy or request.parameter("propagationPolicy")
    if policy and policy not in _PROPAGATIONS:
        raise _unsupported_error("DeleteOptions", "propagationPolicy", policy, _PROPAGATIONS)
    if decoded_options.HasField("orphanDependents") or "orphanDependents" in request.query:
        if policy:
            message = "Invalid value: orphanDependents and propagationPolicy cannot be both set"
            cause = Cause(CauseReason.INVALID, "propagationPolicy", message)
            raise invalid("DeleteOptions", "", [cause])
        orphan = decoded_options.orphanDependents or request.flag("orphanDependents")
        policy = "Orphan" if orphan else "Background"
    grace_s = request.number("gracePeriodSeconds", signed=True)
    if decoded_options.HasField("gracePeriodSeconds"):
        grace_s = decoded_options.gracePeriodSeconds
    if grace_s is not None and grace_s < 0:  # Kubernetes treats a negative value as 1
        grace_s = 1
    write = write_options(request)
    write.dry_run = write.dry_run or _is_dry_run(decoded_options.dryRun, "DeleteOptions")
    return wire.DeleteOptions(
        grace_period_s=grace_s,
        propagation=_PROPAGATIONS[policy or _DEFAULT_PROPAGATION.get(resource, "Background")],
        uid=decoded_options.preconditions.uid,
        resource_version=decoded_options.preconditions.resourceVersion,
        write=write,
    )


def check_reached(revision: int | None, newest: int) -> None:
    """Raise ApiError Timeout if the requested `revision` is above `newest`, the server's latest."""
    if revision and revision > newest:
        message = f"Too large resource version: {revision}, current: {newest}"
        cause = Cause(CauseReason.TOO_NEW, "", "Too large resource version")
        raise ApiError(Reason.TIMEOUT, message, causes=(cause,), retry_after_s=1)


def _decode_delete_options(request: RestRequest) -> meta_pb2.DeleteOptions:
    """Decode the DeleteOptions in a request's body, which may be empty."""
    if not request.body:
        return meta_pb2.DeleteOptions()
    content_type = request.headers.get("Content-Type", "")
    body = bodies.decode_body(request.body, content_type, meta_pb2.DeleteOptions, _DELETE_OPTIONS)
    return meta_pb2.DeleteOptions.FromString(body.data)


def _kind(request: RestRequest) -> str:
    return _KINDS.get(request.method, "DeleteOptions")


def _is_dry_run(values: Iterable[Any], kind: str) -> bool:
    dry_run = list(values)
    for value in dry_run:
        if value != "All":
            raise _unsupported_error(kind, "dryRun", value, ("All",))
    return bool(dry_run)


def forbidden_option(field: str, why: str, kind: str = "ListOptions") -> ApiError:
    """Return the error for an option that conflicts with others. `why` follows the field name."""
    return invalid(kind, "", [Cause(CauseReason.FORBIDDEN, field, f"Forbidden: {field} {why}")])


def _unsupported_error(kind: str, field: str, value: str, supported: Iterable[str]) -> ApiError:
    message = f'Unsupported value: "{value[:40]}": supported values: {", ".join(supported)}'
    return invalid(kind, "", [Cause(CauseReason.NOT_SUPPORTED, field, message)])
