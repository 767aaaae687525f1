"""Test how the election timeout grows with the cluster."""

import pytest

from holdfast.control.cluster.election_timeout import timeout_factor


@pytest.mark.parametrize(
    ("nodes", "pods", "factor"),
    [
        (0, 0, 1),
        (999, 29_999, 1),
        (1_000, 0, 2),
        (10, 60_000, 3),
        (5_000, 150_000, 6),
        (50_000, 0, 10),
    ],
)
def test_factor_follows_the_larger_of_nodes_and_pods(nodes: int, pods: int, factor: int) -> None:
    assert timeout_factor(nodes, pods) == factor
