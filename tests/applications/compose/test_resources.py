"""Limits, sysctls, devices and GPUs, from a Compose file to the spec that a runtime gets."""

import pytest

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.pods import runtime_options
from holdfast.applications.compiler import CompileFacts
from holdfast.applications.model import one_off, placement
from holdfast.node.specs import options
from holdfast.runtime.specs import ContainerMount, ContainerSpec
from tests.applications.compose import compiling

EVERYTHING = {
    "ulimits": {"nofile": {"soft": 1024, "hard": 4096}, "memlock": -1, "core": 0},
    "pids_limit": 100,
    "devices": ["/dev/ttyUSB0:/dev/stick:rw", "/dev/net/tun"],
    "sysctls": {"net.core.somaxconn": 8192, "net.ipv4.tcp_syncookies": 0},
    "domainname": "example.com",
    "extra_hosts": ["host.docker.internal:host-gateway", "old:192.0.2.7"],
}


def reserving(**request):
    return {"deploy": {"resources": {"reservations": {"devices": [request]}}}}


def deployment_of(directory, services, name="web"):
    compiled = compiling.project(compiling.write(directory, services))
    assert compiled.warnings == []
    return codec.decode_object(compiled.objects["Deployment", name])[1]


def errors_of(template):
    errors = FieldErrors()
    runtime_options.validate(template, "metadata", errors)
    return [*errors]


def test_the_node_gets_what_the_file_says(tmp_path):
    deployment = deployment_of(tmp_path, {"web": EVERYTHING})
    pod = deployment.spec.template
    (container,) = pod.spec.containers
    paths = {each.name: each.volumeSource.hostPath.path for each in pod.spec.volumes}
    mounts = tuple(ContainerMount(m.mountPath, paths[m.name]) for m in container.volumeMounts)
    spec = options.apply(pod, container, ContainerSpec("web", 0, "web", mounts=mounts))
    assert spec.ulimits == (("core", 0, 0), ("memlock", -1, -1), ("nofile", 1024, 4096))
    assert (spec.pids_limit, spec.mounts) == (100, ())
    assert spec.devices == (
        ("/dev/stick", "/dev/ttyUSB0", "rw"),
        ("/dev/net/tun", "/dev/net/tun", "rwm"),
    )
    assert options.sysctls(pod) == {
        "kernel.domainname": "example.com",
        "net.core.somaxconn": "8192",
    }
    assert [each.name for each in pod.spec.securityContext.sysctls] == [
        "net.ipv4.ip_unprivileged_port_start",
        "net.ipv4.tcp_syncookies",
    ]
    assert options.node_names(pod) == ["host.docker.internal"]
    assert [alias.ip for alias in pod.spec.hostAliases] == ["192.0.2.7"]
    assert deployment.spec.strategy.type == "Recreate"


@pytest.mark.parametrize("service", [{}, {"pids_limit": -1}, {"ulimits": {}, "devices": []}])
def test_a_service_without_them_runs_on_any_node(tmp_path, service):
    assert not runtime_options.are_used(deployment_of(tmp_path, {"web": service}).spec.template)


def test_services_that_share_a_pod_keep_their_own_limits(tmp_path):
    guest = {"network_mode": "service:web", "deploy": {"resources": {"limits": {"pids": 7}}}}
    deployment = deployment_of(tmp_path, {"web": EVERYTHING, "guest": guest})
    annotations = deployment.spec.template.metadata.annotations
    assert [annotations[runtime_options.PIDS_LIMIT + n] for n in ("web", "guest")] == ["100", "7"]
    assert errors_of(deployment.spec.template) == []
    alone = one_off.template_for(deployment, (), "web")
    assert errors_of(alone) == [] and runtime_options.ULIMITS + "web" in alone.metadata.annotations


@pytest.mark.parametrize(
    ("service", "limits"),
    [
        (reserving(driver="nvidia", count=2, capabilities=["gpu"]), {"nvidia.com/gpu": "2"}),
        ({"gpus": [{"driver": "amd", "count": "1"}]}, {"amd.com/gpu": "1"}),
    ],
)
def test_gpus_come_from_a_device_plugin(tmp_path, service, limits):
    spec = deployment_of(tmp_path, {"web": service}).spec
    resources = spec.template.spec.containers[0].resources
    assert {name: amount.string for name, amount in resources.limits.items()} == limits
    assert spec.strategy.type == "Recreate"


def test_only_a_device_that_not_every_node_has_ties_a_service_to_one(tmp_path):
    services = {"vpn": {"devices": ["/dev/net/tun"]}, "web": {"devices": ["/dev/dri"]}}
    spec = compiling.project(compiling.write(tmp_path, services)).description.spec
    groups = placement.find_groups(spec, CompileFacts("default"))
    assert [group.binders for group in groups if group.paths] == [{"web"}]


def test_convert_names_what_kubernetes_would_not_honor(tmp_path):
    compiled = compiling.project(
        compiling.write(tmp_path, {"web": EVERYTHING}), **compiling.PORTABLE
    )
    keys = [warning.partition(":")[0].rpartition(".")[2] for warning in compiled.warnings]
    assert keys == ["ulimits", "pids_limit", "devices", "sysctls", "extra_hosts"]


@pytest.mark.parametrize(
    ("service", "error"),
    [
        ({"ulimits": {"files": 1}}, "ulimits.files: the name must be one of"),
        ({"ulimits": {"nofile": {"soft": 2, "hard": 1}}}, "ulimits.nofile: the soft limit"),
        ({"ulimits": {"core": -2}}, "ulimits.core: a limit must be"),
        ({"sysctls": {"vm.overcommit_memory": 1}}, "overcommit_memory: .* the node's sysctl.conf"),
        ({"sysctls": {"net.core.somaxconn": 1}, "network_mode": "host"}, "network_mode is host"),
        ({"sysctls": {"kernel.shmmax": 1}, "ipc": "host"}, "ipc is host"),
        ({"domainname": "a b"}, "domainname: "),
        ({"devices": ["nvidia.com/gpu=all"]}, "devices: .* use gpus"),
        ({"devices": ["/dev/a:/dev/a:x"]}, "devices: /dev/a: the permissions"),
        ({"devices": ["/dev/a:/data"], "volumes": ["data:/data"]}, r"devices\[0\].target"),
        ({"gpus": "all"}, "gpus: .* count: 1"),
        ({"gpus": 1}, "gpus: "),
        (reserving(capabilities=["gpu"], device_ids=["0"]), "devices: .* count: 1"),
        (reserving(capabilities=["gpu"], driver="cdi"), "devices: the driver must be"),
        (reserving(capabilities=["tpu"], count=1), "devices: only the capability gpu"),
    ],
)
def test_what_cannot_be_honored_is_refused(tmp_path, service, error):
    with pytest.raises(ApiError, match=rf"services\.web\..*{error}"):
        compiling.project(compiling.write(tmp_path, {"web": service}))
