"""Validation of pod and container security contexts.

Whether a machine supports a setting is for its node agent to check. Source: Kubernetes'
pkg/apis/core/validation.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` and `errors.name` report that result as a field error; `errors.name` also requires the
value to be set.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.pods import sysctls
from holdfast.api.objects.pods.sysctls import SysctlNamespace
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.objects.field_errors import FieldErrors

ID_MAX = 2**31 - 1
ID_RULE = f"must be between 0 and {ID_MAX}, inclusive"
PROFILE_TYPES = ("Localhost", "RuntimeDefault", "Unconfined")
APPARMOR_ANNOTATION = "container.apparmor.security.beta.kubernetes.io/"
"""The prefix of the annotation that chose a container's AppArmor profile before Kubernetes 1.30.

The container's name follows the prefix.
"""
PROC_MOUNTS = ("Default", "Unmasked")
GROUP_CHANGES = ("Always", "OnRootMismatch")
"""The values of `fsGroupChangePolicy`."""
GROUP_POLICIES = ("Merge", "Strict")
"""The values of `supplementalGroupsPolicy`."""
LABEL_CHANGES = ("MountOption", "Recursive")
"""The values of `seLinuxChangePolicy`."""
PROFILE_NAME_BYTES_MAX = 4095
CREDENTIAL_BYTES_MAX = 64 << 10

_CONTROL = re.compile(r"[\x00-\x1f\x7f]")
_WINDOWS_DOMAIN = re.compile(
    r'[^\\/:*?"<>|.][^\\/:*?"<>|]{0,14}'
    r"|[a-zA-Z0-9](?:[a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?"
    r"(?:\.[a-zA-Z0-9](?:[a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?)*"
)
_WINDOWS_NOT_IN_USER = re.compile(r'["/\\:;|=,+*?<>@\[\]]')


def validate_pod(spec: core.PodSpec, path: str, errors: FieldErrors) -> None:
    """Validate a pod's security context and host namespaces. `path` is that of the spec."""
    context, context_path = spec.securityContext, f"{path}.securityContext"
    _ids(context, ("fsGroup", "runAsUser", "runAsGroup"), context_path, errors)
    for index, group in enumerate(context.supplementalGroups):
        if not 0 <= group <= ID_MAX:
            errors.invalid(f"{context_path}.supplementalGroups[{index}]", group, ID_RULE)
    if spec.shareProcessNamespace and spec.hostPID:
        detail = "ShareProcessNamespace and HostPID cannot both be enabled"
        errors.invalid(f"{context_path}.shareProcessNamespace", True, detail)
    if spec.HasField("hostUsers") and not spec.hostUsers:
        for field in ("hostNetwork", "hostPID", "hostIPC"):
            if getattr(spec, field):
                errors.forbidden(f"{path}.{field}", "when `hostUsers` is false")
    if context.sysctls:
        _sysctls(spec, f"{context_path}.sysctls", errors)
    for field, allowed in (
        ("fsGroupChangePolicy", GROUP_CHANGES),
        ("supplementalGroupsPolicy", GROUP_POLICIES),
        ("seLinuxChangePolicy", LABEL_CHANGES),
    ):
        _validate_enum(context, field, allowed, context_path, errors)
    _validate_platform_options(context, context_path, errors)


def validate_container(
    context: core.SecurityContext, host_users: bool, path: str, errors: FieldErrors
) -> None:
    """Validate a container's security context. `host_users` is the pod's `hostUsers`."""
    _ids(context, ("runAsUser", "runAsGroup"), path, errors)
    _validate_enum(context, "procMount", PROC_MOUNTS, path, errors)
    if host_users and context.procMount == "Unmasked":
        detail = "`hostUsers` must be false to use `Unmasked`"
        errors.invalid(f"{path}.procMount", context.procMount, detail)
    if context.HasField("allowPrivilegeEscalation") and not context.allowPrivilegeEscalation:
        detail = "cannot set `allowPrivilegeEscalation` to false and "
        if context.privileged:
            errors.invalid(path, "privileged", detail + "`privileged` to true")
        if "CAP_SYS_ADMIN" in context.capabilities.add:
            errors.invalid(path, "CAP_SYS_ADMIN", detail + "`capabilities.Add` CAP_SYS_ADMIN")
    _validate_platform_options(context, path, errors)


def _ids(context: Any, fields: tuple[str, ...], path: str, errors: FieldErrors) -> None:
    """Check that the user and group IDs in `fields` are in range."""
    for field in fields:
        if context.HasField(field) and not 0 <= getattr(context, field) <= ID_MAX:
            errors.invalid(f"{path}.{field}", getattr(context, field), ID_RULE)


def _validate_enum(
    context: Any, field: str, allowed: tuple[str, ...], path: str, errors: FieldErrors
) -> None:
    """Check that a field, if it is set, has one of the `allowed` values."""
    if context.HasField(field) and getattr(context, field) not in allowed:
        errors.unsupported(f"{path}.{field}", getattr(context, field), allowed)


def _sysctls(spec: core.PodSpec, path: str, errors: FieldErrors) -> None:
    seen: set[str] = set()
    for index, sysctl in enumerate(spec.securityContext.sysctls):
        name_path, name = f"{path}[{index}].name", sysctl.name
        errors.name(name_path, name, sysctls.name_error(name))
        if name and name in seen:
            errors.duplicate(name_path, name)
        seen.add(name)
        namespace = sysctls.namespace_of(name)
        if spec.hostNetwork and namespace is SysctlNamespace.NETWORK:
            errors.invalid(name_path, name, "may not be specified when 'hostNetwork' is true")
        elif spec.hostIPC and namespace is SysctlNamespace.IPC:
            errors.invalid(name_path, name, "may not be specified when 'hostIPC' is true")


def _validate_platform_options(context: Any, path: str, errors: FieldErrors) -> None:
    """Validate the seccomp, AppArmor and Windows options of a pod or a container."""
    if context.HasField("seccompProfile"):
        _seccomp(context.seccompProfile, f"{path}.seccompProfile", errors)
    if context.HasField("appArmorProfile"):
        _apparmor(context.appArmorProfile, f"{path}.appArmorProfile", errors)
    if context.HasField("windowsOptions"):
        _windows(context.windowsOptions, f"{path}.windowsOptions", errors)


def _seccomp(profile: core.SeccompProfile, path: str, errors: FieldErrors) -> None:
    errors.one_of(f"{path}.type", profile.type, PROFILE_TYPES)
    field_path, name = f"{path}.localhostProfile", profile.localhostProfile
    if profile.type != "Localhost":
        if profile.HasField("localhostProfile"):
            errors.invalid(field_path, name, "can only be set when seccomp type is Localhost")
    elif not profile.HasField("localhostProfile"):
        errors.required(field_path, "must be set when seccomp type is Localhost")
    else:
        errors.rule(field_path, name, names.relative_path(name))


def _apparmor(profile: core.AppArmorProfile, path: str, errors: FieldErrors) -> None:
    errors.one_of(f"{path}.type", profile.type, PROFILE_TYPES)
    field_path, name = f"{path}.localhostProfile", profile.localhostProfile
    if profile.type in ("RuntimeDefault", "Unconfined"):
        if profile.HasField("localhostProfile"):
            errors.invalid(field_path, name, "can only be set when AppArmor type is Localhost")
    elif profile.type == "Localhost":
        if name != name.strip():
            errors.invalid(field_path, name, "must not be padded with whitespace")
        elif not name:
            errors.required(field_path, "must be set when AppArmor type is Localhost")
        if len(name.encode()) > PROFILE_NAME_BYTES_MAX:
            errors.too_long(field_path, PROFILE_NAME_BYTES_MAX)


def apparmor_annotations(pod: core.Pod) -> dict[str, str]:
    """Return the values of the pod's AppArmor annotations by container name."""
    annotations = pod.metadata.annotations
    return {
        key.removeprefix(APPARMOR_ANNOTATION): annotations.get(key, "")
        for key in annotations
        if key.startswith(APPARMOR_ANNOTATION)
    }


def annotated_apparmor(value: str) -> core.AppArmorProfile | None:
    """Return the profile that an annotation's value names, or None if it names none."""
    if profile_type := {"unconfined": "Unconfined", "runtime/default": "RuntimeDefault"}.get(value):
        return core.AppArmorProfile(type=profile_type)
    prefix, _, name = value.partition("/")
    if prefix == "localhost" and name:
        return core.AppArmorProfile(type="Localhost", localhostProfile=name)
    return None


def with_apparmor_fields(pod: core.Pod, errors: FieldErrors) -> core.Pod:
    """Validate a new pod's AppArmor annotations, and convert them to `appArmorProfile` fields.

    Returns a modified copy, or the pod itself if it has no such annotations.
    """
    annotations = apparmor_annotations(pod)
    if not annotations:
        return pod
    updated = core.Pod()
    updated.CopyFrom(pod)
    containers = {
        container.name: (f"spec.{field}[{index}]", container)
        for field in ("initContainers", "containers")
        for index, container in enumerate(getattr(updated.spec, field))
    }
    for name, value in sorted(annotations.items()):
        annotation_path, profile = (
            f"metadata.annotations[{APPARMOR_ANNOTATION}{name}]",
            annotated_apparmor(value),
        )
        if name not in containers:
            errors.invalid(annotation_path, name, "container not found")
        elif profile is None:
            if value:
                errors.invalid(
                    annotation_path, value, "must be runtime/default, unconfined or localhost/NAME"
                )
        elif containers[name][1].securityContext.HasField("appArmorProfile"):
            path, container = containers[name]
            if container.securityContext.appArmorProfile != profile:
                detail = "apparmor type in annotation and field must match"
                errors.forbidden(f"{path}.securityContext.appArmorProfile.type", detail)
        elif profile != updated.spec.securityContext.appArmorProfile:
            containers[name][1].securityContext.appArmorProfile.CopyFrom(profile)
    return updated


def _windows(options: core.WindowsSecurityContextOptions, path: str, errors: FieldErrors) -> None:
    """Validate Windows options. Linux ignores them, but a portable manifest may have them."""
    if options.HasField("gmsaCredentialSpecName"):
        name = options.gmsaCredentialSpecName
        errors.rule(f"{path}.gmsaCredentialSpecName", name, names.subdomain(name))
    if options.HasField("gmsaCredentialSpec"):
        size = len(options.gmsaCredentialSpec.encode())
        if not 0 < size <= CREDENTIAL_BYTES_MAX:
            detail = f"must have between 1 and {CREDENTIAL_BYTES_MAX} bytes"
            errors.invalid(f"{path}.gmsaCredentialSpec", f"{size} bytes", detail)
    if options.HasField("runAsUserName"):
        violated_rule = _windows_user(options.runAsUserName)
        errors.rule(f"{path}.runAsUserName", options.runAsUserName, violated_rule)


def _windows_user(text: str) -> str:
    """Return why a `runAsUserName` is invalid, or "" if it is valid."""
    domain, backslash, user = text.rpartition("\\")
    if not text:
        return "must not be empty"
    if _CONTROL.search(text):
        return "must not contain control characters"
    if "\\" in domain:
        return "must not contain more than one backslash"
    if backslash and not (len(domain) < 256 and _WINDOWS_DOMAIN.fullmatch(domain)):
        return "the domain must have the NetBIOS or the DNS format"
    if not 0 < len(user) <= 104:
        return "the user must have between 1 and 104 characters"
    if not user.strip(". ") or _WINDOWS_NOT_IN_USER.search(user):
        return 'the user must not be only dots and spaces, nor contain any of "/\\:;|=,+*?<>@[]'
    return ""
