"""Wait until a Service's packet rules have caught up with its pods.

A rollout is complete once its pods are ready. Each proxy applies their endpoints later.
"""

from __future__ import annotations

from collections.abc import Sequence

from tests.machines.namespaces import Namespace
from tests.support.cluster import Cluster
from tests.support.waiting import until


def wait_for_backends(cluster: Cluster, app: str, clients: Sequence[Namespace] = ()) -> str:
    """Wait until each pod with the label `app` has answered through the Service of that name.

    The pods must respond with their names. Terminating pods are not waited for. Requests come from
    each namespace in `clients`, or else from the cluster's host. Return the Service's URL.
    """
    address = cluster.holdfast("get", "service", app, "-o", "jsonpath={.spec.clusterIP}")
    url = f"http://{address}/"
    pods = cluster.items("pods", "-l", f"app={app}")
    names = {pod["metadata"]["name"] for pod in pods if "deletionTimestamp" not in pod["metadata"]}
    assert names, f"no pod has the label app={app}"
    for client in clients or (cluster.home,):
        _wait_for_answers(client, url, names)
    return url


def _wait_for_answers(client: Namespace, url: str, names: set[str]) -> None:
    silent = set(names)

    def all_have_answered() -> bool:
        silent.discard(client.attempt("curl", "-sf", "-m", "5", url).stdout.strip())
        return not silent

    until(all_have_answered, f"{sorted(names)} answer {client.place} at {url}")
