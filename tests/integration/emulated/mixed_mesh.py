"""Take three proxies through WireGuard's stages, a rotation, a restart and a relay.

`test_kernel_wireguard.py` runs this program on the emulated machine, whose end removes the
namespaces. The third node always uses wireguard-go. The last line of the output names what each
node has used.
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path
from types import SimpleNamespace

from holdfast.api.objects.node_network import EncryptionStage
from holdfast.netproxy.wireguard import device
from tests.integration.netproxy.mesh_lab import NODE_PORT, SERVICE, MeshLab
from tests.machines.bridges import Bridge
from tests.machines.namespaces import Namespace
from tests.support.waiting import until

OFF, PREPARING, SENDING, ENFORCED = EncryptionStage


def exercise(lab: MeshLab) -> list[str]:
    one, two, three = lab.machines.values()
    names = [device.name_for(machine.config.directory) for machine in (one, two, three)]
    three.host.ip("tuntap", "add", names[2], "mode", "tun")
    lab.start()
    connections = [
        *(lab.between_pods(*pair) for pair in ((1, 2), (2, 3), (3, 1))),
        lab.connect(one.host, two.pod, SERVICE, 80),
        lab.connect(three.pod, two.pod, "10.99.0.1", NODE_PORT),
    ]

    def exchange() -> None:
        for connection in connections:
            connection.exchange()

    for stage in (PREPARING, SENDING, ENFORCED):
        lab.move_to(stage)
        exchange()
    with lab.capturing(2, finds_marker=False):
        connections.append(lab.connect(one.pod, two.host, "10.99.0.2"))
        lab.rotate_keys("1")
        exchange()
        lab.stop(2)
        exchange()
        lab.start(2)
        until(lambda: "n3" in lab.measure(2), "the restarted proxy knows its peers")
        cut = "INPUT", "-t", "mangle", "-i", "eth0", "-s", "10.99.0.3", "-j", "DROP"
        two.host.run("iptables", "-A", *cut)
        until(lambda: lab.measure(2)["n3"].relay == "n1", "the first node relays")
        exchange()
        two.host.run("iptables", "-D", *cut)
    implementations = list(map(device.implementation, names))
    for stage in (SENDING, PREPARING, OFF):
        lab.move_to(stage)
        exchange()
    return implementations


def main() -> None:
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        switch, *hosts = (Namespace(directory.name, name) for name in ("lan", "n1", "n2", "n3"))
        switch.make()
        bridge, machines = Bridge(switch, "lan0"), []
        bridge.make()
        for number, host in enumerate(hosts, 1):
            host.make()
            bridge.plug(host, f"10.99.0.{number}/24")
            machines.append(SimpleNamespace(namespace=host, address=f"10.99.0.{number}"))
        with MeshLab(SimpleNamespace(directory=directory, machines=machines)) as lab:
            implementations = exercise(lab)
    sys.stdout.write(" ".join(implementations) + "\n")


if __name__ == "__main__":
    main()
