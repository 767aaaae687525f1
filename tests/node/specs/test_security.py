"""Test how the security contexts of a pod and its container combine."""

from __future__ import annotations

from pathlib import Path

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.specs import security
from holdfast.runtime.interface import RuntimeImage
from holdfast.runtime.specs import ProfileKind, SecurityProfile, SelinuxLabel

IMAGE = RuntimeImage("sha256:0", ("i",), (), 1)
LOCAL = core.SeccompProfile(type="Localhost", localhostProfile="web/strict.json")


def container_security(pod_context=None, **fields):
    """Return the security settings of a container whose own securityContext has these fields."""
    context = core.SecurityContext(**fields)
    container = core.Container(name="main", securityContext=context)
    pod = core.Pod(spec=core.PodSpec(securityContext=pod_context, containers=[container]))
    return security.container_security(pod, container, IMAGE, Path("/profiles"))


@pytest.mark.parametrize(
    ("pod", "container_fields", "wanted"),  # the fields of the two securityContexts, and the result
    [
        ({}, {}, SecurityProfile(ProfileKind.RUNTIME_DEFAULT)),
        ({}, {"privileged": True}, SecurityProfile(ProfileKind.UNCONFINED)),
        (
            {"seccompProfile": LOCAL},
            {},
            SecurityProfile(ProfileKind.LOCALHOST, "/profiles/web/strict.json"),
        ),
        (
            {"seccompProfile": LOCAL},
            {"seccompProfile": core.SeccompProfile(type="Unconfined")},
            SecurityProfile(ProfileKind.UNCONFINED),
        ),
    ],
)
def test_seccomp_profile(pod, container_fields, wanted):
    assert container_security(core.PodSecurityContext(**pod), **container_fields).seccomp == wanted


def test_fs_group_is_a_supplemental_group():
    context = core.PodSecurityContext(
        fsGroup=2000, supplementalGroups=[3000], supplementalGroupsPolicy="Strict"
    )
    resolved = container_security(context)
    assert resolved.supplemental_groups == (2000, 3000)
    assert resolved.strict_groups


def test_container_inherits_selinux_and_apparmor_from_the_pod():
    context = core.PodSecurityContext(
        seLinuxOptions=core.SELinuxOptions(level="s0:c1"),
        appArmorProfile=core.AppArmorProfile(type="Localhost", localhostProfile="web"),
    )
    assert container_security(context).selinux == SelinuxLabel(level="s0:c1")
    assert container_security(context).apparmor == SecurityProfile(ProfileKind.LOCALHOST, "web")
    options = core.SELinuxOptions(user="system_u", role="system_r", type="spc_t")
    assert container_security(context, seLinuxOptions=options).selinux == SelinuxLabel(
        "system_u", "system_r", "spc_t"
    )
    unconfined = core.AppArmorProfile(type="Unconfined")
    assert container_security(context, appArmorProfile=unconfined).apparmor == SecurityProfile(
        ProfileKind.UNCONFINED
    )
    assert container_security().apparmor is None
    assert container_security(procMount="Unmasked").unmasked_proc


def test_the_apparmor_annotation_applies_if_the_field_is_unset():
    container = core.Container(name="main")
    pod = core.Pod(spec=core.PodSpec(containers=[container]))
    pod.spec.securityContext.appArmorProfile.type = "RuntimeDefault"
    pod.metadata.annotations["container.apparmor.security.beta.kubernetes.io/main"] = "localhost/a"
    resolved = security.container_security(pod, container, IMAGE, Path("/profiles"))
    assert resolved.apparmor == SecurityProfile(ProfileKind.LOCALHOST, "a")
