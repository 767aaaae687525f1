"""A name that glibc resolves with failing servers must also resolve through cluster DNS.

The test runs this file in a network and mount namespace, in which it owns port 53 and resolv.conf.
"""

import asyncio
import json
import subprocess
import sys
from pathlib import Path

import dns.flags
import dns.message
import dns.rcode
import dns.rrset
import pytest

from holdfast.api.objects.dns_service import NameServer
from holdfast.netproxy.dns.server import DnsServer
from holdfast.netproxy.dns.upstream import UpstreamResolver
from holdfast.netproxy.dns.zone import DnsZone

pytestmark = pytest.mark.integration

CLUSTER = "127.0.0.10"
FAULTS = ("SERVFAIL", "REFUSED", "NOTIMP", "NXDOMAIN", "referral", "short", "silent", "slow")
ADDRESSES = {name: f"127.0.1.{n}" for n, name in enumerate((*FAULTS, "good", "closed"), 1)}
CASES = (*((fault, "good") for fault in (*FAULTS, "closed")), ("slow",), ("SERVFAIL", "REFUSED"))


class Upstream(asyncio.DatagramProtocol):
    def __init__(self, manner):
        self.manner = manner

    def connection_made(self, transport):
        self.transport = transport

    def datagram_received(self, data, peer):
        query, manner = dns.message.from_wire(data), self.manner
        response = dns.message.make_response(query, recursion_available=manner != "referral")
        if manner.isupper():
            response.set_rcode(dns.rcode.from_text(manner))
        elif manner != "referral":
            response.answer.append(dns.rrset.from_text("a.test.", 5, "IN", "A", "192.0.2.1"))
        if manner != "silent":
            wire = response.to_wire()[: 5 if manner == "short" else None]
            asyncio.get_running_loop().call_later(
                2 * (manner == "slow"), self.transport.sendto, wire, peer
            )


async def resolves(config, servers):
    config.write_text("".join(f"nameserver {address}\n" for address in servers))
    script = "import socket; socket.gethostbyname('a.test.')"
    child = await asyncio.create_subprocess_exec(
        sys.executable, "-Sc", script, stderr=subprocess.DEVNULL
    )
    return await child.wait() == 0


async def compare(config):
    for manner in (*FAULTS, "good"):
        await asyncio.get_running_loop().create_datagram_endpoint(
            lambda manner=manner: Upstream(manner), (ADDRESSES[manner], 53)
        )
    direct, forwarded = {}, {}
    for case in CASES:
        addresses = [ADDRESSES[name] for name in case]
        upstream = UpstreamResolver(NameServer(address, 53) for address in addresses)
        server = DnsServer(DnsZone("cluster.local", ["10.96.0.0/16"], CLUSTER), upstream)
        await server.start(CLUSTER, 53)
        direct[" ".join(case)] = await resolves(config, addresses)
        forwarded[" ".join(case)] = await resolves(config, [CLUSTER])
        await server.stop()
        await upstream.close()
    config.write_text(json.dumps([direct, forwarded]))


def test_cluster_dns_resolves_what_glibc_does(tmp_path):
    (config := tmp_path / "resolv.conf").touch()
    script = 'ip link set lo up && mount --bind "$1" /etc/resolv.conf && exec "$2" "$3" "$1"'
    subprocess.run(
        ["unshare", "-nm", "sh", "-c", script, "sh", config, sys.executable, __file__], check=True
    )
    direct, forwarded = json.loads(config.read_text())
    assert set(direct.values()) == {True, False}
    assert forwarded == direct


if __name__ == "__main__":
    asyncio.run(compare(Path(sys.argv[1])))
