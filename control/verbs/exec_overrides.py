"""Decide who may give a command another user, directory or environment than its container has.

Kubernetes' `pods/exec` allows none of that. So it takes a caller who could get the same from a new
pod: one who may create pods, in a namespace whose Pod Security level admits this pod. The node
knows the names of the users, and so it is the one that refuses root under `runAsNonRoot`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.podsecurity.checks import evaluate, format_violations
from holdfast.api.podsecurity.levels import parse_labels
from holdfast.api.podsecurity.violations import PodUnderCheck
from holdfast.control.access import authorize

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.identity import Identity
    from holdfast.api.rpc.v1.sessions_pb2 import ExecRequest
    from holdfast.control.cache import Cache

BYTES_MAX = 256 << 10


def check(request: ExecRequest, pod: Pod, identity: Identity, cache: Cache) -> None:
    """Raise ApiError unless the overrides of a request are valid and allowed."""
    if problem := _problem(request):
        raise ApiError(Reason.BAD_REQUEST, problem)
    authorize(identity, "create", "pods", namespace=request.namespace, view=cache)
    namespace = cache.get("namespaces", "", request.namespace)
    if request.overrides.user and namespace is not None:
        level = parse_labels(namespace.message.metadata.labels)[0].enforce
        if violations := evaluate(level, PodUnderCheck(pod.metadata, pod.spec)):
            raise ApiError(
                Reason.FORBIDDEN,
                f'no command may run as another user in the pod "{request.pod}", which violates'
                f' PodSecurity "{level}": {format_violations(violations)}',
            )


def _problem(request: ExecRequest) -> str:
    overrides = request.overrides
    if overrides.ByteSize() > BYTES_MAX:
        return f"overrides: must have at most {BYTES_MAX} bytes"
    if overrides.detach and (request.stdin or request.tty):
        return "overrides.detach: a detached command has neither input nor a terminal"
    if overrides.working_dir and not overrides.working_dir.startswith("/"):
        return "overrides.working_dir: must be an absolute path"
    # The OCI runtime would repeat such a value in its error.
    if any(entry.find("=") < 1 or "\0" in entry for entry in overrides.env):
        return "overrides.env: each entry must be NAME=VALUE, without a NUL character"
    return ""
