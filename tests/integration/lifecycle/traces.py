"""Find what an installation has left on a machine."""

from __future__ import annotations

from tests.support.installed_cluster import InstalledCluster

TRACES = """
ls -d /etc/holdfast /opt/holdfast /var/lib/holdfast/[!l]* /usr/local/bin/holdfast 2>/dev/null
find /etc/systemd -name 'holdfast*'
ip -brief link | grep holdfast
pgrep -l 'haproxy|containerd-shim' || :
"""


def traces(cluster: InstalledCluster, machine: str) -> str:
    return cluster.run(machine, "sh", "-c", TRACES)
