"""Test which failed calls the client retries, and after what delay. No clock is involved.

The argument of `RetryPolicy` is the call's deadline in seconds. `chance` stands in for the random
number that adds jitter to a delay.
"""

from __future__ import annotations

import pytest

from holdfast.api.client.retry import PAUSE_MAX_S, UNKNOWN_MAX, RetryPolicy
from holdfast.api.errors import ApiError, Reason

KNOWN_ADDRESSES = ("a:1", "b:1", "c:1")


def retry_delay(
    policy: RetryPolicy, reason: Reason, address: str = "a:1",
    known_addresses: tuple[str, ...] = KNOWN_ADDRESSES, *,
    answered: bool = True, switched: bool = False, now: float = 0.0,
) -> float | None:  # fmt: skip
    """Return the seconds to wait after a call to `address` failed, or None for no retry.

    `known_addresses` lists the addresses of all control nodes. `answered` is true for an error that
    the server sent and false for a transport error. `switched` is true if the client has switched
    to another address for its next attempt.
    """
    return policy.pause_s(
        ApiError(reason, "no"), address, known_addresses, answered=answered, switched=switched,
        now=now,
        chance=1.0,
    )  # fmt: skip


@pytest.mark.parametrize("reason", list(Reason))
def test_which_server_errors_are_retried(reason: Reason) -> None:
    """Only errors that another attempt or another control node could resolve are retried."""
    retryable = {Reason.NOT_LEADER, Reason.UNAVAILABLE, Reason.UNKNOWN_OUTCOME}
    assert (retry_delay(RetryPolicy(10.0), reason) is not None) == (reason in retryable)


@pytest.mark.parametrize("reason", list(Reason))
def test_which_transport_errors_are_retried(reason: Reason) -> None:
    retryable = {Reason.UNAVAILABLE, Reason.TIMEOUT}
    assert (retry_delay(RetryPolicy(10.0), reason, answered=False) is not None) == (
        reason in retryable
    )


def test_too_many_requests_honours_retry_after() -> None:
    busy = ApiError(Reason.TOO_MANY_REQUESTS, "no", retry_after_s=2)
    pauses = [
        RetryPolicy(deadline).pause_s(
            busy, "a:1", KNOWN_ADDRESSES, answered=True, switched=False, now=0.0, chance=chance
        )
        for deadline, chance in ((10.0, 0.0), (10.0, 1.0), (2.0, 0.0))
    ]
    assert pauses == [2.0, 3.0, None]


def test_a_single_control_node_that_is_down_fails_at_once() -> None:
    assert (
        retry_delay(RetryPolicy(10.0), Reason.UNAVAILABLE, known_addresses=("a:1",), answered=False)
        is None
    )


def test_call_fails_once_every_address_is_unreachable() -> None:
    policy = RetryPolicy(10.0)
    pauses = [
        retry_delay(policy, Reason.UNAVAILABLE, address, answered=False)
        for address in KNOWN_ADDRESSES
    ]
    assert pauses[-1] is None
    assert None not in pauses[:-1]


def test_retries_continue_while_any_control_node_responds() -> None:
    """The surviving control nodes redirect to a dead leader until they notice its failure."""
    policy = RetryPolicy(10.0)
    for _ in range(20):
        assert retry_delay(policy, Reason.UNAVAILABLE, "a:1", answered=False) is not None
        assert retry_delay(policy, Reason.NOT_LEADER, "b:1") is not None


def test_first_redirect_is_immediate_and_later_ones_back_off() -> None:
    policy = RetryPolicy(10.0)
    pauses = [retry_delay(policy, Reason.NOT_LEADER, switched=True) for _ in range(10)]
    assert pauses[0] == 0.0
    assert pauses[-1] == PAUSE_MAX_S
    assert pauses == sorted(pauses)  # type: ignore[type-var]


def test_retries_stop_at_the_deadline() -> None:
    assert retry_delay(RetryPolicy(10.0), Reason.NOT_LEADER, now=10.0) is None


def test_unknown_outcome_is_retried_a_limited_number_of_times() -> None:
    policy = RetryPolicy(10.0)
    pauses = [retry_delay(policy, Reason.UNKNOWN_OUTCOME) for _ in range(UNKNOWN_MAX + 1)]
    assert [pause is None for pause in pauses] == [False] * UNKNOWN_MAX + [True]


def test_each_unavailable_control_node_is_tried_once() -> None:
    policy = RetryPolicy(10.0)
    pauses = [retry_delay(policy, Reason.UNAVAILABLE, address) for address in KNOWN_ADDRESSES]
    assert [pause is None for pause in pauses] == [False, False, True]


def test_an_unavailable_control_node_is_not_asked_again_at_its_other_address() -> None:
    known = ("11.0.0.1:1", "10.0.0.1:1")
    assert retry_delay(RetryPolicy(10.0), Reason.UNAVAILABLE, known[0], known) is None


def test_a_request_under_which_two_control_nodes_failed_spares_the_third() -> None:
    policy, delays = RetryPolicy(10.0), []
    for address in KNOWN_ADDRESSES[:2]:
        policy.record_loss(address)
        delays.append(retry_delay(policy, Reason.UNAVAILABLE, address, answered=False))
    assert [delay is None for delay in delays] == [False, True]
