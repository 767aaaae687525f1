"""A cluster that Ansible installed, in which one node is a Debian 13 machine emulated by QEMU.

The control node and the other nodes are Debian 12 machines at native speed, so only the node under
test is slow. The emulated node's containerd is configured as Kubernetes' manual recommends:
`containerd config default`, with the systemd cgroup driver switched on. Its CNI plugin directory is
also changed, from Debian 13's default of /usr/lib/cni to Ubuntu's /opt/cni/bin.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator
from typing import Any

from tests.integration.ansible.playbooks import bundle, run_playbook
from tests.machines import emulated, sets
from tests.support.installed_cluster import InstalledCluster

IMAGE = "localhost/holdfast-demo:1"
WAIT_S = 300
_CONFIGURE_CONTAINERD = """
containerd config default >/etc/containerd/config.toml
sed -i "s/SystemdCgroup = false/SystemdCgroup = true/; s,/usr/lib/cni,/opt/cni/bin," /etc/containerd/config.toml
systemctl restart containerd
"""  # noqa: E501


class MixedCluster(InstalledCluster):
    """Runs the command line on the control node, and pods on the emulated node."""

    def __init__(self, machines: sets.Machines, node: emulated.EmulatedMachine) -> None:
        super().__init__(machines)
        self.node = node

    def evidence(self) -> str:
        """Return the pods and the emulated node's log."""
        pods = self.invoke("describe", "pods").out
        return pods + self.node.attempt("journalctl -u holdfast-node -n 30 -o cat").stdout

    def wait(self, reference: str, condition: str) -> Any:
        """Wait for a condition in the syntax of `wait --for`, and return the object."""
        self.holdfast("wait", reference, f"--for={condition}", f"--timeout={WAIT_S}s")
        return self.get(reference)

    @contextlib.contextmanager
    def pod(self, name: str, container: dict[str, Any], **spec: Any) -> Iterator[str]:
        """Create a pod with one container on the emulated node, and delete it afterwards.

        Yields "pod/NAME". By default the container requests memory, so that the node admits the pod
        even if it is still under memory pressure from an eviction test.
        """
        defaults = {"name": "main", "image": IMAGE, "resources": {"requests": {"memory": "16Mi"}}}
        manifest = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name},
            "spec": {"nodeName": self.node.name, "containers": [defaults | container], **spec},
        }
        self.holdfast("create", "-f", "-", stdin=json.dumps(manifest))
        try:
            yield f"pod/{name}"
        finally:
            self.holdfast("delete", "pod", name, f"--timeout={WAIT_S}s")


@contextlib.contextmanager
def mixed_cluster() -> Iterator[MixedCluster]:
    """Install the nodes control-1, node-1 and emulated-1, and yield the cluster.

    Each node gets the bundle (the offline installation package) for its distribution.
    """
    native_bundle, emulated_bundle = bundle(), bundle(emulated.SUITE)
    with (
        sets.booted(control=1, nodes=1, same=True) as machines,
        emulated.booted(machines, emulated_bundle) as node,
    ):
        node.run(_CONFIGURE_CONTAINERD)
        bundles = {member.name: native_bundle for member in machines.members} | {
            node.name: emulated_bundle
        }
        installed = run_playbook(machines, "site", "--timeout", str(WAIT_S), bundles=bundles)
        assert not installed.broken, installed.output
        yield MixedCluster(machines, node)
