"""Test the gRPC encoding of API errors, the client's backoff, and the events of a relist."""

from __future__ import annotations

import pytest

from holdfast.api import grpc_status
from holdfast.api.client.backoff import JitteredBackoff
from holdfast.api.client.channels import explain
from holdfast.api.client.events import EventType
from holdfast.api.client.reflector import difference, key_of
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Cause, CauseReason, Reason
from holdfast.api.transport import failures
from holdfast.api.transport.status import RpcError, StatusCode


def _rpc_error(error: ApiError) -> RpcError:
    """Return the gRPC error that a client receives when the server raises `error`."""
    code, message, metadata = grpc_status.from_error(error)
    return RpcError(code, message, metadata)


@pytest.mark.parametrize("reason", list(Reason))
def test_every_error_reason_round_trips(reason: Reason) -> None:
    cause = Cause(CauseReason.REQUIRED, "spec.x", "must be there")
    error = ApiError(reason, "why", "Pod", "p", (cause,), 3)
    decoded = grpc_status.from_rpc_error(_rpc_error(error))
    assert vars(decoded) == vars(error)
    assert grpc_status.has_status(_rpc_error(error))


def test_huge_errors_stay_within_metadata() -> None:
    causes = tuple(Cause(CauseReason.INVALID, f"f{i}", "x" * 100) for i in range(500))
    error = ApiError(Reason.INVALID, "ä" * 5000, "Pod", "p", causes)
    code, message, ((_, data),) = grpc_status.from_error(error)
    assert code is StatusCode.INVALID_ARGUMENT
    assert len(data) <= grpc_status.STATUS_BYTES_MAX
    assert len(message.encode()) <= grpc_status.MESSAGE_BYTES_MAX
    decoded = grpc_status.from_rpc_error(_rpc_error(error))
    assert decoded.causes[0] == causes[0]


def test_error_without_a_status_keeps_its_message() -> None:
    bare = RpcError(StatusCode.UNIMPLEMENTED, "Method not found!")
    assert grpc_status.from_rpc_error(bare).reason is Reason.METHOD_NOT_ALLOWED
    assert grpc_status.from_rpc_error(bare).message == "Method not found!"
    garbage = ((grpc_status.STATUS_KEY, b"\xff\xff"),)
    broken = RpcError(StatusCode.NOT_FOUND, "gone", garbage)
    assert grpc_status.from_rpc_error(broken).reason is Reason.NOT_FOUND


@pytest.mark.parametrize(
    ("error", "why"),
    [
        (ConnectionRefusedError(111, "x"), "connection refused (is it running?)"),
        (ConnectionResetError(104, "x"), "the peer closed the connection"),
        (OSError(113, "No route to host, certificate, Connection refused"),
         "[Errno 113] No route to host, certificate, Connection refused"),
    ],
)  # fmt: skip
def test_connection_failures_are_classified_by_type_not_by_text(error: OSError, why: str) -> None:
    text = failures.connect_error_message("host:7000", failures.describe_connect_error(error))
    explained = explain("host:7000", ApiError(Reason.UNAVAILABLE, text))
    assert explained.message == f"cannot reach the control node at host:7000: {why}"


def test_backoff_doubles_up_to_a_limit() -> None:
    backoff = JitteredBackoff(first_s=0.05, max_s=1.0)
    # The argument of `next_s` stands for the random number in [0, 1) that provides the jitter.
    waits = [backoff.next_s(0.999) for _ in range(8)]
    assert waits[0] <= 0.05
    assert waits == sorted(waits)
    assert 0.5 <= waits[-1] <= 1.0
    assert backoff.next_s(0.0) == 0.5
    backoff.reset()
    assert backoff.next_s(0.0) == 0.025


def _config_map(name: str, uid: str, revision: int) -> core.ConfigMap:
    """Return a ConfigMap whose resourceVersion is `revision`."""
    message = core.ConfigMap()
    message.metadata.name, message.metadata.uid = name, uid
    message.metadata.resourceVersion = str(revision)
    return message


def test_relist_produces_events_for_the_difference() -> None:
    unchanged, deleted = _config_map("same", "1", 1), _config_map("gone", "3", 3)
    before = [unchanged, _config_map("old", "2", 2), deleted, _config_map("re", "4", 4)]
    after = [
        unchanged,
        _config_map("old", "2", 9),
        _config_map("re", "5", 8),
        _config_map("new", "6", 7),
    ]
    events = difference({key_of(m): m for m in before}, {key_of(m): m for m in after}, 20)
    assert [(e.type, e.object.metadata.name, e.revision) for e in events] == [
        (EventType.DELETED, "gone", 20),
        (EventType.DELETED, "re", 20),
        (EventType.MODIFIED, "old", 9),
        (EventType.ADDED, "re", 8),
        (EventType.ADDED, "new", 7),
    ]
