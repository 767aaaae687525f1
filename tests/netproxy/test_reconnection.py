"""Test how long a proxy waits before it reconnects."""

from holdfast.netproxy.reconnection import ReconnectionDelay


def test_a_small_cluster_does_not_wait() -> None:
    assert ReconnectionDelay(lambda: 500).remaining_s(100, 0.9) == 0


def test_the_streams_of_a_proxy_share_one_turn_for_each_outage() -> None:
    delay = ReconnectionDelay(lambda: 5500)
    calls = (100, 0.5), (102, 0.9), (106, 0.9), (200, 0.25)
    assert [delay.remaining_s(*call) for call in calls] == [5, 3, 0, 2.5]
