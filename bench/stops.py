"""Count failed requests while stopping the pods of an application that exits at once on SIGTERM.

Six pods on two nodes serve 500 requests per second through a Service. The requests come from both
nodes and from the host, half of them on keep-alive connections. Three rollouts, a drain and a
scale-down repeat until 30,000 requests have been sent.
"""

from __future__ import annotations

import sys

from bench.results import emit
from tests.machines.light import abrupt_server
from tests.support.cluster import cluster

REQUESTS = 30_000
REQUESTS_PER_S = 500
"""The number of requests per second."""
REPLICAS = 6


def main() -> None:
    """Run the benchmark.

    The result `stops.repeated` counts the requests that were sent again because their keep-alive
    connection had closed.
    """
    with (
        cluster() as local_cluster,
        abrupt_server.deploy_under_traffic(local_cluster, REPLICAS, REQUESTS_PER_S) as traffic,
    ):
        while traffic.answered + len(traffic.failed) < REQUESTS:
            for _ in range(3):
                abrupt_server.rolling_restart(local_cluster)
            abrupt_server.drain(local_cluster)
            abrupt_server.scale(local_cluster, 2)
            abrupt_server.scale(local_cluster, REPLICAS)
    sys.stderr.writelines(f"{failure}\n" for failure in traffic.failed)
    emit("stops.requests", traffic.answered + len(traffic.failed), "requests")
    emit("stops.repeated", traffic.repeated, "requests")
    emit("stops.failed", len(traffic.failed), "requests")


if __name__ == "__main__":
    main()
