"""The differences from Docker that the differential suite has found, each without a container."""

import pytest

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.objects import dns_service, run_states
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.api.objects.pods import runtime_options
from holdfast.api.rpc.v1.image_pulls_pb2 import PulledImage
from holdfast.node.features.images import inspection
from holdfast.node.machine import events, instructions
from holdfast.node.specs import options
from holdfast.runtime import oci_limits
from holdfast.runtime.specs import ContainerSecurity, ContainerSpec
from holdfast.system.files.accounts import UserDatabase
from tests.applications.compose import compiling
from tests.node.machine.driver import PodDriver, pod

SECRETS = {"token": {"environment": "TOKEN"}, "key": {"file": "compose.yaml"}}
OWNED = {"uid": "1000", "gid": "50", "mode": "0400"}
ACCOUNTS = UserDatabase("app:x:1000:1000::/:\nbare:x:7:7::/:\n", "staff:x:50:app\naudio:x:29:\n")


def compiled(directory, service, **facts):
    (directory / ".env").write_text("TOKEN=secret\n")
    return compiling.project(compiling.write(directory, {"web": service}, secrets=SECRETS), **facts)


def template_of(result):
    template = codec.decode_object(result.objects["Deployment", "web"])[1].spec.template
    runtime_options.validate(template, "metadata", errors := FieldErrors())
    assert not [*errors]
    return template


@pytest.mark.parametrize(
    ("service", "expected"),
    [
        ({"tmpfs": "/t"}, "nodev,noexec,nosuid"),
        ({"shm_size": "1m"}, "nodev,noexec,nosuid"),
        ({"tmpfs": "/t:exec,suid,dev,size=1m"}, ""),
        ({"tmpfs": "/t:exec,mode=0770,uid=1000,gid=0"}, "uid=1000,gid=0,mode=770,nodev,nosuid"),
        (
            {"volumes": [{"type": "tmpfs", "target": "/t", "tmpfs": {"mode": 0o700}}]},
            "mode=700,nodev,noexec,nosuid",
        ),
        ({"secrets": [{"source": "token", **OWNED}]}, "uid=1000,gid=50"),
    ],
)
def test_a_mount_has_its_owner_mode_and_flags(tmp_path, service, expected):
    result = compiled(tmp_path, service)
    template = template_of(result)
    assert [str(options.of_volume(template, each)) for each in template.spec.volumes] == [expected]
    assert result.warnings == []


@pytest.mark.parametrize(
    ("source", "facts", "mode"),
    [("token", {}, 0o400), ("key", {}, 0o400), ("token", compiling.PORTABLE, 0o444)],
)
def test_a_secret_keeps_its_mode_unless_its_owner_is_ignored(tmp_path, source, facts, mode):
    result = compiled(tmp_path, {"secrets": [{"source": source, **OWNED}]}, **facts)
    assert template_of(result).spec.volumes[0].volumeSource.secret.items[0].mode == mode
    assert bool(result.warnings) == (mode != 0o400)


@pytest.mark.parametrize(
    "service",
    [
        {"tmpfs": "/t:uid=me"},
        {"tmpfs": "/t:mode=9"},
        {"tmpfs": "/t:uid=4294967296"},
        {"tmpfs": "/t:ro"},
        {"secrets": [{"source": "token", "uid": "1,noexec"}]},
    ],
)
def test_an_invalid_option_names_its_key(tmp_path, service):
    with pytest.raises(ApiError, match=rf"services\.web\.{next(iter(service))}"):
        compiled(tmp_path, service)


@pytest.mark.parametrize(("volume", "text"), [("data", "uid=1"), ("absent", "uid=1")])
def test_only_a_volume_of_the_node_s_own_making_has_options(volume, text):
    message = pod()
    message.spec.volumes.add(name="data").volumeSource.hostPath.path = "/etc"
    message.metadata.annotations[runtime_options.VOLUME_OPTIONS + volume] = text
    runtime_options.validate(message, "metadata", errors := FieldErrors())
    assert len([*errors]) == 1


@pytest.mark.parametrize(("scale", "names"), [(1, "p-web-1,web-1,p_web"), (2, "p_web")])
def test_the_name_of_a_single_container_resolves(tmp_path, scale, names):
    metadata = compiled(tmp_path, {"scale": scale}).objects["Service", "web"]["metadata"]
    assert metadata["annotations"].get(dns_service.ALIASES_ANNOTATION) == names


@pytest.mark.parametrize(
    ("user", "is_own", "expected"),
    [
        ("app:staff", True, "1000:50"),
        ("bare:audio", True, "7:29"),
        ("1000:1000", False, "1000:1000"),
        ("7:29", False, ""),
        ("7:7", True, ""),
        ("4321:4321", False, ""),
    ],
)
def test_a_user_with_a_group_is_resolved_only_if_a_runtime_would_err(user, is_own, expected):
    result = PulledImage()
    inspection.describe_user(result, ACCOUNTS, user, is_requested=False, is_own=is_own)
    assert (result.user, result.only_group) == (expected, bool(expected))


def test_a_user_with_a_group_has_only_that_and_those_of_group_add(tmp_path):
    description = compiled(tmp_path, {"group_add": [2000]}).description
    resolved = description.spec.services[0].resolvedImage
    resolved.user, resolved.onlyGroup = "1000:29", True
    template = template_of(compiling.compiled(description))
    (container,) = template.spec.containers
    assert (container.securityContext.runAsUser, container.securityContext.runAsGroup) == (1000, 29)
    spec = ContainerSpec("web", 0, "web", security=ContainerSecurity(supplemental_groups=(2000,)))
    given = b'{"process": {"user": {"uid": 1000, "gid": 29, "additionalGids": [29, 50, 2000]}}}'
    edited = oci_limits.with_limits(given, options.apply(template, container, spec))
    assert b'"additionalGids": [29, 2000]' in edited


def test_services_that_share_a_network_do_not_share_their_groups(tmp_path):
    services = {"web": {"group_add": [29]}, "guest": {"group_add": [44]}}
    services["guest"]["network_mode"] = "service:web"
    template = template_of(compiling.project(compiling.write(tmp_path, services)))
    shared = ContainerSecurity(
        supplemental_groups=(*template.spec.securityContext.supplementalGroups,)
    )
    groups = {
        each.name: options.apply(
            template, each, ContainerSpec(each.name, 0, "web", security=shared)
        ).security.supplemental_groups
        for each in (*template.spec.initContainers, *template.spec.containers)
    }
    assert groups == {"web": (29,), "guest": (44,)}


@pytest.mark.parametrize(("labels", "source"), [({COMPOSE_PROJECT: "p"}, "main-0"), ({}, "")])
def test_only_a_compose_service_keeps_its_files_after_a_crash(labels, source):
    message = pod()
    message.metadata.labels.update(labels)
    driver = PodDriver(message)
    driver.run()
    driver.exited(attempt=0, code=1)
    issued = driver.machine.handle(events.ImageReady("main", "there", False), driver.now)
    (start,) = (each for each in issued if isinstance(each, instructions.StartContainer))
    assert start.files_from == source


def test_a_pod_that_is_told_to_stop_is_drained_and_succeeds_whatever_its_exit_code():
    driver = PodDriver(pod())
    driver.run()
    told = pod()
    halted = run_states.PodRunState(run_states.PodRun.HALTED)
    run_states.store(told, halted, run_states.StateLayout.ONE_KEY)
    issued = driver.machine.handle(events.PodChanged(told), driver.now)
    assert [type(each) for each in issued] == [instructions.LeaveServices]
    issued = driver.machine.handle(events.ServicesLeft(), driver.now)
    assert any(isinstance(each, instructions.StopContainer) for each in issued)
    driver.exited(attempt=0, code=143)
    assert (driver.status().phase, driver.status().reason) == ("Succeeded", "Stopped")
    assert driver.container_status().state.terminated.exitCode == 143
