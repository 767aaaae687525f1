"""Test the back-off of ACME orders against the limits of Let's Encrypt."""

from __future__ import annotations

import itertools

import pytest

from holdfast.control.features.gateway.certificates import orders
from holdfast.control.features.gateway.certificates.issuers import CertificateIssuer
from holdfast.control.features.gateway.certificates.orders import (
    HOUR_S,
    WEEK_S,
    CertificateOrder,
    OrderFailedError,
    OrderHistory,
)

NOW = 1_800_000_000.0
ISSUER = CertificateIssuer("test", "https://acme.test/directory")
FAILURE = OrderFailedError("no such host")


def order(*hosts: str, secret: str = "tls") -> CertificateOrder:
    return CertificateOrder("default", secret, ISSUER, dict.fromkeys(hosts, ()))


def earliest(recent: OrderHistory, wanted: CertificateOrder, now: float) -> float:
    """Return when the order may begin, according to a leader that has read the history anew."""
    delay = orders.parse_history(recent.to_json()).delay(wanted, now)
    return delay.until if delay else now


def most_within(times: list[float], window_s: float) -> int:
    return max(sum(start <= at < start + window_s for at in times) for start in times)


def test_a_host_fails_at_most_five_times_an_hour_whatever_it_is_ordered_with() -> None:
    recent, now, times = OrderHistory(), NOW, []
    for number in range(30):
        wanted = order("a.test", f"{number}.test", secret=f"tls-{number}")
        times.append(now := earliest(recent, wanted, now))
        recent = recent.with_start(now).with_failure(wanted, FAILURE, now)
    assert most_within(times, HOUR_S) == 5
    assert max(b - a for a, b in itertools.pairwise(times)) == orders.BACKOFF_MAX_S + 1


def test_a_secret_that_is_deleted_in_a_loop_gets_five_certificates_a_week() -> None:
    recent, now, times, wanted = OrderHistory(), NOW, [], order("a.test")
    for _ in range(20):
        times.append(now := earliest(recent, wanted, now))
        recent = recent.with_start(now).with_issuance(wanted, now, now + 60 * 86400)
    assert most_within(times, WEEK_S) == 5
    assert times[1] == NOW


def test_short_lived_certificates_are_renewed_on_time() -> None:
    recent, wanted = OrderHistory(), order("a.test")
    for hour in range(10):
        now = NOW + hour * HOUR_S
        assert recent.delay(wanted, now) is None
        recent = recent.with_start(now).with_issuance(wanted, now, now + HOUR_S)


def test_a_namespace_has_a_budget_of_orders() -> None:
    recent = OrderHistory()
    for _ in range(orders.ORDERS_MAX):
        assert recent.delay(order("a.test"), NOW) is None
        recent = recent.with_start(NOW)
    assert earliest(recent, order("a.test"), NOW) == NOW + orders.ORDERS_WINDOW_S


@pytest.mark.parametrize(("count", "started"), [(0, 1), (1, 1), (3, 3)])
def test_each_request_for_an_order_counts(count: int, started: int) -> None:
    recent = OrderHistory().with_start(NOW).with_requests("test", count, NOW)
    assert (len(recent.started), len(recent.shared)) == (started, count)
    assert orders.parse_history(recent.to_json()) == recent
    assert not recent.with_start(NOW + orders.ORDERS_WINDOW_S).shared


def test_only_the_failed_host_backs_off_until_it_succeeds() -> None:
    both = order("a.test", "b.test")
    recent = OrderHistory().with_failure(both, OrderFailedError("no such\nhost.", ["b.test"]), NOW)
    assert recent.delay(order("a.test"), NOW) is None
    assert recent.delay(both, NOW) == (NOW + orders.BACKOFF_BASE_S + 1, "no such host")
    assert recent.with_success(both) == OrderHistory()


@pytest.mark.parametrize(
    ("header", "wait_s"),
    [
        ("7200", 7200),
        ("Fri, 15 Jan 2027 09:00:00 GMT", HOUR_S),
        ("1", orders.BACKOFF_BASE_S),
        ("9" * 20, WEEK_S),
        ("soon", orders.BACKOFF_BASE_S),
        ("", orders.BACKOFF_BASE_S),
    ],
)
def test_retry_after_extends_the_backoff(header: str, wait_s: int) -> None:
    error = OrderFailedError("rate limited", retry_at=orders.parse_retry_after(header, NOW))
    recent = OrderHistory().with_failure(order("a.test"), error, NOW)
    assert earliest(recent, order("a.test"), NOW) == NOW + wait_s + 1


@pytest.mark.parametrize("text", ["", "[]", "{}", '{"started": ["x"]}'])
def test_a_corrupt_history_is_empty(text: str) -> None:
    assert orders.parse_history(text) == OrderHistory()
