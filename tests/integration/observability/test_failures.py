"""Test that everyday failures of real containers are listed and explained with their cause."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest

from tests.integration.observability import failures
from tests.integration.observability.failures import FAILURES, NAMESPACE, EverydayFailure
from tests.machines.light.clusters import Cluster, cluster
from tests.machines.light.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

VIEWER = """
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: viewer}
roleRef: {kind: ClusterRole, name: view}
subjects: [{kind: User, name: viewer}]
"""


@pytest.fixture(scope="module")
def lab() -> Iterator[Cluster]:
    with cluster() as lab:
        lab.holdfast("up", "--detach", "--nodes=2")
        with failures.failing(lab):
            yield lab


@pytest.mark.parametrize("failure", FAILURES, ids=lambda failure: failure.title)
def test_why_names_the_root_cause(lab: Cluster, failure: EverydayFailure) -> None:
    deadline = time.monotonic() + failures.WAIT_S
    while True:  # A restarting container passes through states that say less.
        output = lab.holdfast("why", failure.subject, "-n", failure.namespace or "default")
        if all(text in output for text in failure.cause):
            return
        assert time.monotonic() < deadline, output
        time.sleep(failures.POLL_S)


def test_each_root_cause_is_listed_once_and_the_lost_node_first(lab: Cluster) -> None:
    expected = sorted(failure.path for failure in FAILURES)
    until(lambda: sorted(failures.listed_causes(lab)) == expected, "exactly the failures")
    assert next(iter(failures.listed_causes(lab))) == f"node/{failures.LOST_NODE}"


def test_a_viewer_gets_the_problems_of_one_namespace(lab: Cluster) -> None:
    assert "forbidden" in lab.refused("why", "-A", "--as=viewer")
    lab.holdfast("apply", "-n", NAMESPACE, "-f", "-", stdin=VIEWER)
    expected = sorted(failure.path for failure in FAILURES if failure.namespace == NAMESPACE)
    until(
        lambda: sorted(failures.listed_causes(lab, "--as=viewer")) == expected,
        "exactly the namespace's failures",
    )
