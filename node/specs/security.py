"""Compute a container's effective security context.

A container's field overrides the same field of the pod, as in Kubernetes' pkg/securitycontext.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from pathlib import Path
from typing import Literal

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.pods import sysctls
from holdfast.api.objects.pods.security import annotated_apparmor, apparmor_annotations
from holdfast.node.specs import options
from holdfast.node.specs.environment import ContainerConfigError
from holdfast.runtime.interface import ContainerSecurity, RuntimeImage
from holdfast.runtime.specs import RUNTIME_DEFAULT, ProfileKind, SecurityProfile, SelinuxLabel
from holdfast.system.files.accounts import UserDatabase, UserIds


def container_security(
    pod: core.Pod, wanted: core.Container, image: RuntimeImage, seccomp_profiles: Path
) -> ContainerSecurity:
    """Return a container's security settings. Raises ContainerConfigError.

    `wanted` is the container's spec, here and throughout this module. `seccomp_profiles` is the
    directory of Localhost profiles.
    """
    context, pod_context = wanted.securityContext, pod.spec.securityContext
    user = _effective_field(pod, wanted, "runAsUser")
    if _effective_field(pod, wanted, "runAsNonRoot"):
        _reject_root(wanted, user, image)
    # Without an explicit user, the runtime would give the image's user the groups of root.
    username = image.username if user is None else ""
    if user is None and not username:
        user = image.user or 0
    no_escalation = (
        context.HasField("allowPrivilegeEscalation") and not context.allowPrivilegeEscalation
    )
    return ContainerSecurity(
        user=user,
        username=username,
        group=_effective_field(pod, wanted, "runAsGroup"),
        supplemental_groups=supplemental_groups(pod_context),
        strict_groups=pod_context.supplementalGroupsPolicy == "Strict",
        privileged=context.privileged,
        readonly_rootfs=context.readOnlyRootFilesystem,
        no_new_privileges=no_escalation,
        capabilities_add=tuple(context.capabilities.add),
        capabilities_drop=tuple(context.capabilities.drop),
        unmasked_proc=context.procMount == "Unmasked",
        seccomp=_seccomp(context, pod_context, seccomp_profiles),
        apparmor=apparmor_profile(pod, wanted),
        selinux=selinux_label(context) or selinux_label(pod_context),
    )


def starting_user(pod: core.Pod, container: core.Container, image: RuntimeImage) -> str:
    """Return as whom a container starts, as USER or USER:GROUP. USER may be a name in the image."""
    uid = _effective_field(pod, container, "runAsUser")
    gid = _effective_field(pod, container, "runAsGroup")
    user = (image.username or str(image.user or 0)) if uid is None else str(uid)
    return user if gid is None else f"{user}:{gid}"


def supplemental_groups(context: core.PodSecurityContext) -> tuple[int, ...]:
    """Return the supplementary groups of the pod's processes, starting with fsGroup."""
    fs_groups = (context.fsGroup,) if context.HasField("fsGroup") else ()
    return (*fs_groups, *context.supplementalGroups)


def selinux_label(context: core.SecurityContext | core.PodSecurityContext) -> SelinuxLabel | None:
    """Return the context's SELinux label, or None if it sets none."""
    if not context.HasField("seLinuxOptions"):
        return None
    requested = context.seLinuxOptions
    return SelinuxLabel(requested.user, requested.role, requested.type, requested.level)


def kernel_settings(pod: core.Pod) -> dict[str, str]:
    """Return the pod's sysctls."""
    return {
        sysctls.normalize_name(item.name): item.value for item in pod.spec.securityContext.sysctls
    }


def _seccomp(
    own_context: core.SecurityContext, pod_context: core.PodSecurityContext, profiles: Path
) -> SecurityProfile:
    """Return the container's seccomp profile, or else the pod's.

    The default is RuntimeDefault, as with the kubelet's seccompDefault. A privileged container
    defaults to Unconfined.
    """
    for context in (own_context, pod_context):
        if context.HasField("seccompProfile"):
            requested = context.seccompProfile
            name = str(profiles / requested.localhostProfile) if requested.localhostProfile else ""
            return SecurityProfile(ProfileKind(requested.type), name)
    return SecurityProfile(ProfileKind.UNCONFINED) if own_context.privileged else RUNTIME_DEFAULT


def apparmor_profile(pod: core.Pod, container: core.Container) -> SecurityProfile | None:
    """Return a container's AppArmor profile, or None to leave the choice to the runtime.

    The legacy AppArmor annotation counts too, because static pods, and pods that an older Holdfast
    release stored, may have it without the `appArmorProfile` field.
    """
    annotated = annotated_apparmor(apparmor_annotations(pod).get(container.name, ""))
    profile, pod_profile = (
        container.securityContext.appArmorProfile,
        pod.spec.securityContext.appArmorProfile,
    )
    for requested in (profile, annotated, pod_profile):
        if requested is not None and requested.type:
            return SecurityProfile(ProfileKind(requested.type), requested.localhostProfile)
    return None


def exec_user(
    pod: core.Pod, container: core.Container, wanted: str, database: UserDatabase
) -> UserIds:
    """Return the IDs of a command that runs as another user than its container. Raises ApiError."""
    if (found := database.find(wanted)) is None:
        message = f'container "{container.name}" has no user or group "{wanted}"'
        raise ApiError(Reason.BAD_REQUEST, message)
    if found.uid == 0 and _effective_field(pod, container, "runAsNonRoot"):
        message = f'container "{container.name}" has runAsNonRoot, so no command may run as root'
        raise ApiError(Reason.FORBIDDEN, message)
    context = pod.spec.securityContext
    own = () if context.supplementalGroupsPolicy == "Strict" else found.groups
    added = options.own_groups(pod, container, supplemental_groups(context))
    return found._replace(groups=(*own, *added))


def _effective_field(
    pod: core.Pod,
    container: core.Container,
    name: Literal["runAsUser", "runAsGroup", "runAsNonRoot"],
) -> int | None:
    """Return a field of the container's security context, or else of the pod's, or else None."""
    if container.securityContext.HasField(name):
        return int(getattr(container.securityContext, name))
    if pod.spec.securityContext.HasField(name):
        return int(getattr(pod.spec.securityContext, name))
    return None


def _reject_root(container: core.Container, user: int | None, image: RuntimeImage) -> None:
    name = container.name
    if user is None and image.username:
        raise ContainerConfigError(
            f"container has runAsNonRoot and image has non-numeric user ({image.username}),"
            f' cannot verify user is non-root (container "{name}")'
        )
    if (user if user is not None else image.user or 0) == 0:
        message = "container's runAsUser breaks non-root policy"
        if user is None:
            message = "container has runAsNonRoot and image will run as root"
        raise ContainerConfigError(f'{message} (container "{name}")')
