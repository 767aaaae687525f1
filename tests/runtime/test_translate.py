"""Test the translation of sandbox and container specs to CRI messages."""

from __future__ import annotations

import pytest

from holdfast.api.cri.v1 import cri_pb2 as cri
from holdfast.runtime import translate
from holdfast.runtime.interface import ContainerMount, ContainerSecurity, ContainerSpec, SandboxSpec
from holdfast.runtime.specs import ProfileKind, SecurityProfile

SANDBOX = SandboxSpec("web", "default", "u", 0)


def test_host_network_sandbox_has_no_hostname():
    spec = SandboxSpec("web", "default", "u", 0, hostname="node-1")
    assert translate.sandbox_config(spec).hostname == "node-1"
    assert translate.sandbox_config(spec._replace(host_network=True)).hostname == ""


def test_a_user_by_name():
    spec = ContainerSpec("main", 0, "i", security=ContainerSecurity(username="app", group=5))
    context = translate.container_config(spec, SANDBOX).linux.security_context
    assert (context.run_as_username, context.run_as_group.value) == ("app", 5)
    assert not context.HasField("run_as_user")


@pytest.mark.parametrize(
    ("sandbox", "pid", "ipc"),
    [
        (SANDBOX, cri.CONTAINER, cri.POD),
        (SANDBOX._replace(shared_pid=True), cri.POD, cri.POD),
        (SANDBOX._replace(host_pid=True, host_ipc=True), cri.NODE, cri.NODE),
    ],
)
def test_containers_have_the_namespaces_of_their_sandbox(sandbox, pid, ipc):
    sandbox_namespaces = translate.sandbox_config(sandbox).linux.security_context.namespace_options
    config = translate.container_config(ContainerSpec("main", 0, "i"), sandbox)
    assert config.linux.security_context.namespace_options == sandbox_namespaces
    assert (sandbox_namespaces.pid, sandbox_namespaces.ipc) == (pid, ipc)


@pytest.mark.parametrize(
    ("profile", "old_name"),
    [
        (SecurityProfile(ProfileKind.RUNTIME_DEFAULT), "runtime/default"),
        (SecurityProfile(ProfileKind.UNCONFINED), "unconfined"),
        (SecurityProfile(ProfileKind.LOCALHOST, "web"), "localhost/web"),
    ],
)
def test_apparmor_profile_is_set_in_the_old_and_new_fields(profile, old_name):
    spec = ContainerSpec("main", 0, "i", security=ContainerSecurity(apparmor=profile))
    context = translate.container_config(spec, SANDBOX).linux.security_context
    assert context.apparmor_profile == old_name
    assert context.apparmor.localhost_ref == profile.name


def test_user_namespace_id_mappings():
    """A sandbox's `users` is the first host ID that the pod's UIDs and GIDs map to."""
    sandbox = SANDBOX._replace(users=131072)
    spec = ContainerSpec("main", 0, "i", mounts=(ContainerMount("/data", "/srv"),))
    config = translate.container_config(spec, sandbox)
    namespaces = config.linux.security_context.namespace_options
    assert namespaces == translate.sandbox_config(sandbox).linux.security_context.namespace_options
    ids = [cri.IDMapping(host_id=131072, container_id=0, length=65536)]
    assert namespaces.userns_options == cri.UserNamespace(mode=cri.POD, uids=ids, gids=ids)
    (mount,) = config.mounts
    assert list(mount.uidMappings) == list(mount.gidMappings) == ids
