"""Test the sandbox and container specs sent to the runtime: limits, DNS, mounts and security."""

from __future__ import annotations

from pathlib import Path

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.specs import builder, limits, pod_dns
from holdfast.node.specs.environment import ContainerConfigError, EnvSources
from holdfast.runtime import translate
from holdfast.runtime.interface import ContainerMount, DnsConfig, PortMapping, RuntimeImage
from tests.node.specs.places import PLACE

IMAGE = RuntimeImage("sha256:0", ("i",), (), 1)


def pod(**resources):
    """Return a pod whose container has the resources given as `limit_cpu="1"` and so on."""
    message = core.Pod()
    message.metadata.name, message.metadata.namespace, message.metadata.uid = "web", "shop", "u"
    container = message.spec.containers.add(name="main", image="i")
    for key, text in resources.items():
        bound, name = key.split("_")
        quantities = (
            container.resources.limits if bound == "limit" else container.resources.requests
        )
        quantities[name].string = text
    return message


def container_spec(test_pod, **changes):
    arguments = {"volumes": {}, "image": IMAGE, **changes}
    container = test_pod.spec.containers[0]
    return builder.container(test_pod, container, 0, EnvSources(), PLACE, **arguments)


@pytest.mark.parametrize(
    ("resources", "shares", "quota", "memory", "score"),
    [
        ({}, 2, 0, 0, 1000),
        ({"request_cpu": "100m"}, 102, 0, 0, 999),
        ({"limit_cpu": "500m"}, 512, 50_000, 0, 999),
        ({"limit_cpu": "1m"}, 2, 1_000, 0, 999),
        ({"request_memory": "512Mi"}, 2, 0, 0, 500),
        ({"limit_memory": "64Mi"}, 2, 0, 64 << 20, 999),
        (
            {
                "limit_cpu": "1",
                "limit_memory": "64Mi",
                "request_cpu": "1",
                "request_memory": "64Mi",
            },
            1024,
            100_000,
            64 << 20,
            -997,
        ),
    ],
)
def test_limits(resources, shares, quota, memory, score):
    test_pod = pod(**resources)
    computed = limits.container_limits(test_pod, test_pod.spec.containers[0], PLACE.memory_bytes)
    assert computed.cpu_shares == shares
    assert computed.cpu_quota_us == quota
    assert computed.memory_limit_bytes == memory
    assert computed.oom_score_adj == score


def test_oom_scores_of_sidecars_and_critical_pods():
    test_pod = pod(request_memory="512Mi")
    sidecar = test_pod.spec.initContainers.add(name="side", restartPolicy="Always")
    init = test_pod.spec.initContainers.add(name="init")

    def score(container):
        return limits.container_limits(test_pod, container, PLACE.memory_bytes).oom_score_adj

    assert (score(sidecar), score(init)) == (500, 999)
    sidecar.resources.requests.get_or_create("memory").string = "768Mi"
    assert score(sidecar) == 250
    test_pod.spec.priorityClassName = "system-node-critical"
    assert score(init) == -997


def test_unrequested_huge_page_sizes_are_limited_to_zero():
    test_pod = pod(limit_memory="64Mi")
    main = test_pod.spec.containers[0]
    main.resources.limits.get_or_create("hugepages-2Mi").string = "4Mi"
    sizes = (2 << 20, 1 << 30)
    computed = limits.container_limits(test_pod, main, PLACE.memory_bytes, sizes)
    assert computed.huge_pages == ((2 << 20, 4 << 20), (1 << 30, 0))
    hugepages = translate.to_cri_resources(computed).hugepage_limits
    assert [(limit.page_size, limit.limit) for limit in hugepages] == [("2MB", 4 << 20), ("1GB", 0)]


def test_a_pod_is_limited_when_each_of_its_containers_is():
    test_pod = pod(limit_memory="64Mi", request_cpu="100m")
    assert limits.pod_limits(test_pod).memory_limit_bytes == 64 << 20
    test_pod.spec.containers.add(name="other", image="i")
    assert limits.pod_limits(test_pod).memory_limit_bytes == 0
    assert limits.pod_limits(test_pod).cpu_shares == 102


def test_containers_without_limits_inherit_the_pod_limits():
    test_pod = pod(request_memory="128Mi")
    main, other = test_pod.spec.containers[0], test_pod.spec.containers.add(name="other", image="i")
    test_pod.status.qosClass = "Burstable"
    pod_resources = test_pod.spec.resources
    pod_resources.limits.get_or_create("memory").string = "768Mi"
    pod_resources.limits.get_or_create("hugepages-2Mi").string = "4Mi"
    pod_resources.requests.get_or_create("memory").string = "640Mi"
    pod_resources.limits.get_or_create("cpu").string = pod_resources.requests.get_or_create(
        "cpu"
    ).string = "2"
    assert limits.pod_limits(test_pod) == limits.PodLimits(2048, 200_000, 768 << 20)
    computed = limits.container_limits(test_pod, other, 1 << 30, (2 << 20,))
    assert (computed.cpu_quota_us, computed.memory_limit_bytes) == (200_000, 768 << 20)
    assert computed.huge_pages == ((2 << 20, 4 << 20),)
    assert computed.oom_score_adj == 750, "the containers share the rest of the pod-level request"
    assert limits.container_limits(test_pod, main, 1 << 30).oom_score_adj == 625
    main.resources.limits.get_or_create("memory").string = "64Mi"
    assert limits.container_limits(test_pod, main, 1 << 30).memory_limit_bytes == 64 << 20


@pytest.mark.parametrize(
    ("policy", "host_network", "servers", "searches"),
    [
        (
            "ClusterFirst",
            False,
            ("10.96.0.10",),
            (
                "shop.svc.cluster.local",
                "svc.cluster.local",
                "cluster.local",
                "example.com",
            ),
        ),
        ("ClusterFirst", True, ("192.0.2.53",), ("example.com",)),
        (
            "ClusterFirstWithHostNet",
            True,
            ("10.96.0.10",),
            ("shop.svc.cluster.local", "svc.cluster.local", "cluster.local", "example.com"),
        ),
        ("Default", False, ("192.0.2.53",), ("example.com",)),
        ("None", False, (), ()),
    ],
)
def test_dns_policies(policy, host_network, servers, searches):
    test_pod = pod()
    test_pod.spec.dnsPolicy, test_pod.spec.hostNetwork = policy, host_network
    config = pod_dns.dns_config(test_pod, PLACE.dns)
    assert (config.servers, config.searches) == (servers, searches)


def test_dns_config_is_merged():
    test_pod = pod()
    test_pod.spec.dnsConfig.nameservers.append("192.0.2.54")
    test_pod.spec.dnsConfig.options.add(name="ndots", value="2")
    config = pod_dns.dns_config(test_pod, PLACE.dns)
    assert config.servers == ("10.96.0.10", "192.0.2.54")
    assert config.options == ("ndots:2",)


def test_resolv_conf_is_read_as_the_c_library_reads_it():
    text = "# no\nnameserver 192.0.2.53\nsearch a.example b.example ; no\noptions ndots:1 rotate\n"
    config = pod_dns.parse(text)
    assert config == DnsConfig(("192.0.2.53",), ("a.example", "b.example"), ("ndots:1", "rotate"))


@pytest.mark.parametrize(
    ("line", "searches"),
    [("search .", ()), ("search a.example. . a.example", ("a.example",)), ("domain .", ())],
)
def test_the_root_domain_is_not_a_search_domain(line, searches):
    assert pod_dns.parse(f"search old.example\n{line}\n").searches == searches


STUB = "nameserver 127.0.0.53\noptions edns0\nsearch .\n"
"""The resolv.conf of systemd-resolved's stub resolver, which listens on a loopback address."""


@pytest.mark.parametrize(
    ("texts", "servers"),
    [
        ([STUB, "nameserver 192.0.2.53\nsearch .\n"], ("192.0.2.53",)),
        (["nameserver 127.0.0.1\nnameserver 192.0.2.53\n", STUB], ("192.0.2.53",)),
        ([STUB, ""], ("10.96.0.10",)),  # The cluster DNS forwards to the host's resolver.
        (["nameserver ::1\n", ""], ("10.96.0.10",)),
        (["", ""], ("10.96.0.10",)),
    ],
)
def test_loopback_nameservers_are_not_passed_to_pods(texts, servers):
    config = pod_dns.host_dns(texts, ("10.96.0.10",))
    assert (config.servers, config.searches) == (servers, ())


def test_hosts_file_has_subdomain_and_aliases():
    test_pod = pod()
    test_pod.spec.hostname, test_pod.spec.subdomain = "db-0", "db"
    test_pod.spec.hostAliases.add(ip="192.0.2.9", hostnames=["one", "two"])
    text = pod_dns.hosts_file(test_pod, "10.0.0.9", "cluster.local", "127.0.1.1 machine\n")
    assert "10.0.0.9\tdb-0.db.shop.svc.cluster.local\tdb-0\n" in text
    assert text.endswith("192.0.2.9\tone\ttwo\n")
    assert "machine" not in text
    test_pod.spec.hostNetwork = True
    text = pod_dns.hosts_file(test_pod, "", "cluster.local", "127.0.1.1 machine\n")
    assert "127.0.1.1 machine\n" in text
    assert text.endswith("192.0.2.9\tone\ttwo\n")


@pytest.mark.parametrize(
    ("fields", "name", "line"),
    [
        ({"hostname": "db-0"}, "db-0", "db-0"),
        (
            {"hostname": "db-0", "subdomain": "db", "setHostnameAsFQDN": True},
            "db-0.db.shop.svc.cluster.local",
            "db-0.db.shop.svc.cluster.local\tdb-0",
        ),
        (
            {"hostname": "db-0", "subdomain": "db", "hostnameOverride": "db.example.com"},
            "db.example.com",
            "db.example.com",
        ),
        ({"hostnameOverride": "a" * 62 + ".b"}, "a" * 62, "a" * 62),
    ],
)
def test_pod_hostname(fields, name, line):
    """`name` is the expected hostname, and `line` the names on the pod's line of /etc/hosts."""
    test_pod = pod()
    test_pod.spec.MergeFrom(core.PodSpec(**fields))
    assert builder.build_sandbox_spec(test_pod, 0, PLACE).hostname == name
    assert f"10.0.0.9\t{line}\n" in pod_dns.hosts_file(test_pod, "10.0.0.9", "cluster.local")


def test_fqdn_longer_than_64_characters_is_rejected():
    test_pod = pod()
    test_pod.spec.hostname, test_pod.spec.subdomain = "a" * 40, "db"
    test_pod.spec.setHostnameAsFQDN = True
    with pytest.raises(ContainerConfigError, match="64 characters is the max, 66"):
        builder.build_sandbox_spec(test_pod, 0, PLACE)


def test_search_domains_are_truncated():
    test_pod = pod()
    searches = [f"{number}.{'a' * 60}.example" for number in range(40)]
    test_pod.spec.dnsConfig.searches.extend(["b" * 254, *searches])
    domains = pod_dns.dns_config(test_pod, PLACE.dns).searches
    assert domains[4:] == tuple(searches[: len(domains) - 4])
    assert 1900 < len(" ".join(domains)) <= 2048


def test_sandbox():
    test_pod = pod()
    test_pod.spec.containers[0].ports.add(containerPort=80, hostPort=8080, protocol="TCP")
    spec = builder.build_sandbox_spec(test_pod, 3, PLACE)
    assert spec.port_mappings == (PortMapping("TCP", 80, 8080, ""),)
    assert spec.cgroup_parent == "/holdfast/n/podu"
    assert spec.log_directory == "/data/logs/shop_web_u"
    assert (spec.attempt, spec.hostname) == (3, "web")
    test_pod.spec.hostNetwork = True
    spec = builder.build_sandbox_spec(test_pod, 0, PLACE)
    assert spec.port_mappings == ()
    assert spec.hostname == "node-1"
    assert container_spec(test_pod).mounts[0].container_path == "/etc/hosts"


def test_commands_are_expanded_and_volumes_mounted():
    test_pod = pod()
    container = test_pod.spec.containers[0]
    container.env.add(name="A", value="1")
    container.command.append("run")
    container.args.append("--a=$(A)")
    container.volumeMounts.add(name="data", mountPath="/data", readOnly=True)
    spec = container_spec(test_pod, volumes={"data": Path("/v")})
    assert (spec.command, spec.args) == (("run",), ("--a=1",))
    assert spec.mounts[0] == ContainerMount("/data", "/v", True, relabel=True)
    assert spec.mounts[1].container_path == "/etc/hosts"
    assert spec.log_path == "main/0.log"


def test_a_relative_mount_path_begins_at_the_root():
    test_pod = pod()
    test_pod.spec.containers[0].volumeMounts.add(name="data", mountPath="etc/data")
    spec = container_spec(test_pod, volumes={"data": Path("/v")})
    assert spec.mounts[0].container_path == "/etc/data"


@pytest.mark.parametrize(
    ("kind", "readonly"),
    [("configMap", True), ("secret", True), ("emptyDir", False), ("hostPath", False)],
)
def test_config_map_and_secret_volumes_are_read_only(kind, readonly):
    test_pod = pod()
    getattr(test_pod.spec.volumes.add(name="data").volumeSource, kind).SetInParent()
    test_pod.spec.containers[0].volumeMounts.add(name="data", mountPath="/data")
    spec = container_spec(test_pod, volumes={"data": Path("/v")})
    assert spec.mounts[0] == ContainerMount("/data", "/v", readonly, relabel=kind != "hostPath")


def test_container_security_context_overrides_the_pod():
    test_pod = pod()
    test_pod.spec.securityContext.runAsUser = 1000
    test_pod.spec.securityContext.runAsGroup = 2000
    context = test_pod.spec.containers[0].securityContext
    context.runAsUser, context.allowPrivilegeEscalation = 7, False
    context.capabilities.drop.append("ALL")
    context.capabilities.add.append("CHOWN")
    security = container_spec(test_pod).security
    assert (security.user, security.group) == (7, 2000)
    assert security.no_new_privileges
    assert security.capabilities_drop == ("ALL",)
    assert security.capabilities_add == ("CHOWN",)
    context.runAsGroup = 8
    assert container_spec(test_pod).security.group == 8


@pytest.mark.parametrize(
    ("image", "run_as_user", "user", "username"),
    [
        (IMAGE, None, 0, ""),
        (IMAGE._replace(user=1000), None, 1000, ""),
        (IMAGE._replace(username="app"), None, None, "app"),
        (IMAGE._replace(username="app"), 7, 7, ""),
    ],
)
def test_user_is_always_set_so_that_groups_are_resolved(image, run_as_user, user, username):
    test_pod = pod()
    test_pod.spec.securityContext.runAsGroup = 3000
    if run_as_user is not None:
        test_pod.spec.securityContext.runAsUser = run_as_user
    security = container_spec(test_pod, image=image).security
    assert (security.user, security.username, security.group) == (user, username, 3000)


@pytest.mark.parametrize(
    ("image", "user", "allowed"),
    [
        (IMAGE, None, False),
        (IMAGE, 0, False),
        (IMAGE, 5, True),
        (IMAGE._replace(user=5), None, True),
        (IMAGE._replace(username="app"), None, False),
    ],
)
def test_run_as_non_root(image, user, allowed):
    test_pod = pod()
    context = test_pod.spec.containers[0].securityContext
    context.runAsNonRoot = True
    if user is not None:
        context.runAsUser = user
    if allowed:
        container_spec(test_pod, image=image)
    else:
        with pytest.raises(ContainerConfigError, match="root"):
            container_spec(test_pod, image=image)


def test_working_directory_and_read_only_root_filesystem():
    test_pod = pod()
    test_pod.spec.containers[0].workingDir = "/srv"
    test_pod.spec.containers[0].securityContext.readOnlyRootFilesystem = True
    spec = container_spec(test_pod)
    assert spec.working_dir == "/srv"
    assert spec.security.readonly_rootfs
