"""Distribute conformance tests over clusters, and set their parallelism and timeouts.

A [Serial] test needs a cluster to itself while it runs, so the serial tests are spread over several
clusters. The other tests share one cluster. There, the slow tests, which spend minutes waiting, all
start at once, alongside the fast ones. So do the load balancer tests, which run on a client outside
the cluster. With those, the fast tests follow the slow ones: all three groups together overload two
cores, and the load balancer tests last longer than the other two groups anyway.

The serial clusters start after the shared one has ended. The kernel divides CPU time among
sessions, and all test processes are in one, so every further cluster's daemons slow them down.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

LIMIT_S = 180
"""The timeout per test."""
LONG_LIMIT_S = 660
"""The timeout per test in a batch that includes a test that matches `_LONG`."""
LONGEST_LIMIT_S = 1500
"""The timeout per test in a batch that includes a test that matches `_LONGEST`."""
SERIAL_PER_CLUSTER = 12
"""The most serial tests that one cluster runs, one after another."""
_SERIAL = re.compile(
    r"\[Serial\]|should mutate a Deployment \[|different Service CIDRs|execute 1000 times"
    r"|CustomResourcePublishOpenAPI .*(multiple CRDs|when one version)"
)
"""Tests that need a cluster to themselves.

"should mutate a Deployment" requests 1,337 replicas, which fill every node before it ends.
"different Service CIDRs" adds a Service range that contains another test's external IP.
The OpenAPI tests poll /openapi/v2, and parse it again whenever any other test changes a CRD.
The pod of the 1,000 execs requests no CPU, so it gets almost none beside busy pods that do.
"""
_LONG = re.compile(
    r"CronJob should (replace|schedule)|should \*not\* be restarted|monotonically increasing"
    r"|CronJob should delete (failed|successful)|Subpath Container restart|execute 1000 times"
    r"|StatefulSet .*(basic identity|legacy replacement|not deadlock|MinReadySeconds is|controller)"
    r"|exists conflict between pods|NoExecuteTaintManager"
    r"|issue 500 podspec updates|\[Slow\]|rolling updates"
    r"|session affinity timeout|endpoints using hostNetwork|update endpoints:"
    r"|up and down services|should implement service.kubernetes.io/"
    r"|resizing only pod-level|pod-level memory limit below usage|with no container requests"
    r"|Pod Container Status should never"
)
_LONGEST = re.compile(r"connectivity disruption during rolling update|execute 1000 times")
"""Tests that can take longer than `LONG_LIMIT_S`.

Two replace 15 pods one after another, each of which takes a minute to stop. The 1,000 execs are
slow only on a loaded machine, but a timeout crashes their process and loses the batch's report.
"""
_OUTSIDE = re.compile(
    r"^\[sig-network\] LoadBalancers (?!.*(target all nodes|switch session affinity .* Local))"
)
"""The tests that run on the client outside the cluster.

The two that are left out expect a Service with the Local policy to use the pods of several nodes,
but an outside client reaches only the node that answers ARP.
"""


class Batch(NamedTuple):
    """One invocation of the suite, with `processes` tests at a time and `limit_s` for each test."""

    names: Sequence[str]
    processes: int
    limit_s: int
    outside: bool = False
    """Whether the suite runs on the client outside the cluster."""
    waits: bool = False
    """Whether the batch starts only after the previous one has ended."""


class Stage(NamedTuple):
    """Clusters that run at the same time."""

    name: str
    clusters: Sequence[Sequence[Batch]]
    """The batches of each cluster."""


def distribute(names: Sequence[str], processes: int) -> list[Stage]:
    """Return the stages that run the tests, in order."""
    serial = [name for name in names if _SERIAL.search(name)]
    outside = [name for name in names if name not in serial and _OUTSIDE.search(name)]
    inside = [name for name in names if name not in serial and name not in outside]
    slow = [name for name in inside if _LONG.search(name)]
    fast = [name for name in inside if name not in slow]
    groups = (
        _batch(outside, len(outside))._replace(outside=True),
        _batch(slow, len(slow)),
        _batch(fast, processes)._replace(waits=bool(outside and slow)),
    )
    shared = [batch for batch in groups if batch.names]
    serial.sort(key=lambda name: not _LONG.search(name))
    cluster_count = -(-len(serial) // SERIAL_PER_CLUSTER)
    serial_batches = [[_batch(serial[first::cluster_count], 1)] for first in range(cluster_count)]
    stages = Stage("shared", [shared] if shared else []), Stage("serial", serial_batches)
    return [stage for stage in stages if stage.clusters]


def _batch(names: Sequence[str], processes: int) -> Batch:
    limit_s = LONG_LIMIT_S if any(map(_LONG.search, names)) else LIMIT_S
    if any(map(_LONGEST.search, names)):
        limit_s = LONGEST_LIMIT_S
    return Batch(names, min(processes, len(names)), limit_s)
