"""A project in a namespace that enforces Pod Security: ports, files of the node, privileges."""

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects import node_files, port_grants
from holdfast.api.podsecurity.levels import BASELINE, PREFIX, PodSecurityLevel
from holdfast.api.podsecurity.namespace_policy import NamespacePolicy
from holdfast.applications.compose import loader
from holdfast.applications.compose.description import DescribeOptions, describe_project
from holdfast.applications.compose.folders import FolderEntry, FolderScan
from holdfast.applications.model.records import ReleasePhase
from tests.support.releases import OneFile, Shop

CONFINED = NamespacePolicy(PodSecurityLevel(BASELINE))
USUAL = {
    "image": "app:1",
    "ports": ["127.0.0.1:15432:5432", "222:22"],
    "volumes": ["/etc/localtime:/etc/localtime:ro"],
}


async def confined(ports=""):
    def change(namespace):
        namespace.metadata.labels[f"{PREFIX}enforce"] = BASELINE
        namespace.metadata.annotations[port_grants.ANNOTATION] = ports

    shop = await Shop.create()
    await shop.world.change("namespaces", "default", change)
    return shop


async def released_pod(shop):
    await shop.deploy({"db": USUAL})
    status = await shop.finish()
    assert status.phase == ReleasePhase.SUCCEEDED, status.message
    (entry,) = shop.world.cache.list("pods", "default")
    return entry.message, status.warnings


async def test_a_team_gets_its_granted_port_a_forwarded_one_and_the_time_zone():
    pod, warnings = await released_pod(shop := await confined("222"))
    assert not pod.spec.containers[0].ports
    assert [port.port for port in shop.world.get("services", "db-host-ports").spec.ports] == [222]
    (volume,) = pod.spec.volumes
    assert node_files.wanted_in(pod, volume) == ["/etc/localtime"]
    assert "`holdfast app forward db 15432:5432 -a shop -n default`" in "".join(warnings)


async def test_an_administrator_binds_on_the_node():
    pod, warnings = await released_pod(shop := await Shop.create())
    assert [port.hostPort for port in pod.spec.containers[0].ports] == [15432]
    assert [port.port for port in shop.world.get("services", "db-host-ports").spec.ports] == [222]
    assert pod.spec.volumes[0].volumeSource.hostPath.path == "/etc/localtime"
    assert not warnings


async def test_one_refusal_names_each_line_in_the_words_of_the_file():
    shop = await confined("25")
    dns = {"ports": ["53:53/udp", "80:80", "25:25", "7-9:7-9/udp"], "cap_add": ["NET_ADMIN"]}
    hub = {"network_mode": "host", "privileged": True, "volumes": ["/srv/hub:/config"]}
    hub |= {"pid": "host", "security_opt": ["seccomp:unconfined"], "x-holdfast": {"release": "x"}}
    hub |= {"devices": ["/dev/ttyUSB0"], "ulimits": {"rtprio": 9, "nofile": 9}}
    dns |= {"sysctls": {"net.ipv4.tcp_mem": "1", "net.core.somaxconn": "9"}}
    await shop.deploy({"db": USUAL, "dns": {"image": "a:1"} | dns, "hub": {"image": "a:1"} | hub})
    _, *lines = map(str.strip, (await shop.finish()).message.splitlines())
    assert [" ".join(line.split()[:2]) for line in lines] == [
        "services.db.ports: 222:22",
        "services.dns.ports: 7:7/udp,",
        "services.dns.ports: 53:53/udp",
        "services.dns.ports: 80:80",
        "services.dns.cap_add: NET_ADMIN",
        "services.dns.sysctls: net.ipv4.tcp_mem",
        "services.hub.volumes: /srv/hub:/config",
        "services.hub.network_mode: host",
        "services.hub.privileged: true",
        "services.hub.pid: host",
        "services.hub.security_opt: seccomp:unconfined",
        "services.hub.devices: /dev/ttyUSB0",
        "services.hub.ulimits: rtprio=9",
    ]
    assert "`holdfast port grant 222 7-9/udp -n default`" in lines[0]


class HomeFiles(OneFile):
    def scan(self, path, *_):
        return FolderScan([FolderEntry("photo", 0o100644)] if path.endswith("full") else ())


def describe(volumes, **options):
    files = HomeFiles({"a": {"image": "a", "volumes": volumes, "ports": ["222:22"]}})
    loading = loader.LoadOptions("/shop", {"HOME": "/home/ada"}, ["compose.yaml"])
    options = DescribeOptions(namespace="team", **{"policy": CONFINED} | options)
    return describe_project(loader.load(loading, files, print), files, options)[0].spec


def test_a_refusal_of_the_file_has_the_privileges_too():
    with pytest.raises(ApiError, match=r"(?s)docker\.sock cannot.*port grant 222 -n team"):
        describe(["/var/run/docker.sock:/var/run/docker.sock"])


def test_only_a_new_folder_of_the_home_directory_becomes_a_volume():
    def is_claim(volumes, **options):
        return not describe(volumes, **options).volumes[0].HasField("hostPath")

    assert is_claim(["~/.new:/data"])
    for volumes in (["~/full:/d"], ["~/a:/d:ro"], ["/home/ada/a:/d"], ["~/a:/d", "~/a/b:/e"]):
        assert not is_claim(volumes)
    on_node = describe(["~/.new:/data"], policy=NamespacePolicy())
    assert on_node.volumes[0].HasField("hostPath")
    assert not is_claim(["~/.new:/data"], previous=on_node)
    assert is_claim(
        ["~/.new:/data"], policy=NamespacePolicy(), claims=[describe(["~/.new:/d"]).volumes[0].name]
    )
