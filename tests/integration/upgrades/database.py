"""PostgreSQL with its data directory at the mount point, and a pod that writes rows to it.

Unlike the public image, the server does not repair its directory's mode when it starts.
"""

from __future__ import annotations

import re
from typing import Any

from tests.support.cluster import Cluster
from tests.support.objects import workload_spec
from tests.support.waiting import until

IMAGE = "postgres:18"
_SERVER = """
if [ ! -f /data/PG_VERSION ]; then
    chown postgres:postgres /data
    gosu postgres initdb --no-sync --auth=trust /data
    echo 'host all all all trust' >>/data/pg_hba.conf
fi
exec gosu postgres postgres -D /data -k /tmp -h '*'
"""
_WRITER = """
sql() { psql -q "host=$1 user=postgres connect_timeout=10" -c "$2"; }
until sql "$0" 'create table if not exists rows (n int primary key)'; do sleep 1; done
n=0
while sleep 0.2; do
    n=`expr $n + 1`
    if sql "$0" "insert into rows values ($n)"; then echo "acknowledged $n"
    else echo "failed $n"; fi
done
"""


class WrittenDatabase:
    """The server on node-1, and the writer on node-2, which logs the outcome of each row."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._address = ""

    def create(self) -> None:
        """Create a StatefulSet with a claim, and a pod that writes to it."""
        labels, pod = {"app": "db"}, _pod_spec("node-1", _SERVER)
        pod["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
        pod["containers"][0]["readinessProbe"] = {"tcpSocket": {"port": 5432}, "periodSeconds": 1}
        spec = workload_spec("db", pod)
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1G"}}}
        spec["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim}]
        self._apply("apps/v1", "StatefulSet", "db", spec)
        self._apply("v1", "Service", "db", {"selector": labels, "ports": [{"port": 5432}]})
        # The writer needs no DNS, which is unavailable while netproxy restarts.
        self._address = cluster_ip(self._cluster, "db")
        self._apply("v1", "Pod", "writer", _pod_spec("node-2", _WRITER, self._address))

    def replace_server(self) -> None:
        """Start a new server pod after the old one has gone."""
        workload = "statefulset/db"
        self._cluster.holdfast("scale", workload, "--replicas=0")
        until(lambda: not self._cluster.holdfast("get", "pods", "-lapp=db", "-oname"), "no server")
        self._cluster.holdfast("scale", workload, "--replicas=1")

    def logged(self, outcome: str) -> set[int]:
        """Return the rows that were "acknowledged" or "failed". This needs no control node."""
        logs = self._cluster.data_dir.glob("nodes/node-2/logs/default_writer_*/main/0.log")
        text = "".join(log.read_text() for log in logs)
        return set(map(int, re.findall(rf"stdout F {outcome} (\d+)\n", text)))

    def stored(self) -> set[int]:
        """Return the rows that the server has."""
        psql = "psql", "-At", "-h", self._address, "-U", "postgres", "-c", "select n from rows"
        return set(map(int, self._cluster.holdfast("exec", "writer", "--", *psql).split()))

    def _apply(self, version: str, kind: str, name: str, spec: dict[str, Any]) -> None:
        tree = {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}
        self._cluster.apply(tree)


def cluster_ip(cluster: Cluster, service: str) -> str:
    """Return a Service's address."""
    return cluster.get("service", service)["spec"]["clusterIP"]


def _pod_spec(node: str, script: str, *arguments: str) -> dict[str, Any]:
    container = {"name": "main", "image": IMAGE, "command": ["sh", "-ec", script, *arguments]}
    return {"nodeSelector": {"kubernetes.io/hostname": node}, "containers": [container]}
