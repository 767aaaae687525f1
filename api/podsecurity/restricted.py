"""The checks of the restricted Pod Security Standard, which enforces pod hardening.

Each check returns a violation, or None if the pod passes. `security_context_values` yields a (name,
value) pair for each security context that sets a field. The name is the container's, or "" for the
pod's own security context.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.objects.pods import runtime_options
from holdfast.api.podsecurity import baseline
from holdfast.api.podsecurity.violations import (
    PodSecurityViolation,
    PodUnderCheck,
    containers,
    format_names,
    format_subjects,
    join_quoted,
    security_context_values,
)

_ALLOWED_VOLUME_TYPES = frozenset({
    "configMap", "csi", "downwardAPI", "emptyDir", "ephemeral", "image", "persistentVolumeClaim",
    "projected", "secret",
})  # fmt: skip


def check_privilege_escalation(pod: PodUnderCheck) -> PodSecurityViolation | None:
    """Require allowPrivilegeEscalation=false in every container."""
    offenders = [
        container.name
        for container in containers(pod.spec)
        if not container.securityContext.HasField("allowPrivilegeEscalation")
        or container.securityContext.allowPrivilegeEscalation
    ]
    detail = "must set securityContext.allowPrivilegeEscalation=false"
    reason = "allowPrivilegeEscalation != false"
    if not offenders:
        return None
    return PodSecurityViolation(reason, f"{format_names('container', offenders)} {detail}")


def check_capabilities(pod: PodUnderCheck) -> PodSecurityViolation | None:
    not_dropping, adding, added = [], [], set()
    for container in containers(pod.spec):
        requested = container.securityContext.capabilities
        if "ALL" not in requested.drop:
            not_dropping.append(container.name)
        if extra := set(requested.add) - {"NET_BIND_SERVICE"}:
            adding.append(container.name)
            added |= extra
    problems = []
    if not_dropping:
        detail = 'must set securityContext.capabilities.drop=["ALL"]'
        problems.append(f"{format_names('container', not_dropping)} {detail}")
    if adding:
        detail = (
            f"must not include {join_quoted(sorted(added))} in securityContext.capabilities.add"
        )
        problems.append(f"{format_names('container', adding)} {detail}")
    return (
        PodSecurityViolation("unrestricted capabilities", "; ".join(problems)) if problems else None
    )


def check_volumes(pod: PodUnderCheck) -> PodSecurityViolation | None:
    forbidden = {}
    for volume in pod.spec.volumes:
        kinds = {field.name for field, _ in volume.volumeSource.ListFields()}
        if not kinds & _ALLOWED_VOLUME_TYPES:
            forbidden[volume.name] = next(iter(kinds), "unknown")
    if not forbidden:
        return None
    verb = "uses" if len(forbidden) == 1 else "use"
    kinds_used = format_names("restricted volume type", sorted(set(forbidden.values())))
    return PodSecurityViolation(
        "restricted volume types", f"{format_names('volume', forbidden)} {verb} {kinds_used}"
    )


def non_root(pod: PodUnderCheck) -> PodSecurityViolation | None:
    """Require runAsNonRoot=true, set on the pod or on every container, and false on none."""
    explicit = dict(security_context_values(pod.spec, "runAsNonRoot"))
    reason = "runAsNonRoot != true"
    if offenders := [name for name, value in explicit.items() if not value]:
        return PodSecurityViolation(
            reason, f"{format_subjects(offenders)} must not set securityContext.runAsNonRoot=false"
        )
    unset = [container.name for container in containers(pod.spec) if container.name not in explicit]
    if unset and "" not in explicit:
        detail = "must set securityContext.runAsNonRoot=true"
        return PodSecurityViolation(reason, f"pod or {format_names('container', unset)} {detail}")
    return None


def check_run_as_user(pod: PodUnderCheck) -> PodSecurityViolation | None:
    """Forbid runAsUser=0."""
    offenders = [
        name for name, value in security_context_values(pod.spec, "runAsUser") if value == 0
    ]
    if not offenders:
        return None
    detail = f"{format_subjects(offenders)} must not set runAsUser=0"
    return PodSecurityViolation("runAsUser=0", detail)


def check_volume_fills(pod: PodUnderCheck) -> PodSecurityViolation | None:
    """Forbid Holdfast's own requests to fill volumes, which do what needs a container's root."""
    if not (keys := sorted(filter(runtime_options.is_fill, pod.metadata.annotations))):
        return None
    subjects = format_names("container", [key.partition("/")[2] for key in keys])
    return PodSecurityViolation("volume fills", f"{subjects} must not have volumes filled as root")


def check_seccomp(pod: PodUnderCheck) -> PodSecurityViolation | None:
    if violation := baseline.check_seccomp(pod):
        return violation
    explicit = dict(security_context_values(pod.spec, "seccompProfile"))
    unset = [container.name for container in containers(pod.spec) if container.name not in explicit]
    if not unset or "" in explicit:
        return None
    detail = 'must set securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost"'
    return PodSecurityViolation(
        "seccompProfile", f"pod or {format_names('container', unset)} {detail}"
    )
