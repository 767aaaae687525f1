"""The checks that make up each Pod Security level in each Kubernetes version.

Checks for things that Holdfast does not support are omitted: Windows options, and the seccomp
annotations of versions before 1.19. The checks of runtime options and of volume fills are
Holdfast's own.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from functools import lru_cache
from typing import NamedTuple

from holdfast.api.podsecurity import baseline, restricted
from holdfast.api.podsecurity.levels import BASELINE, PRIVILEGED, PodSecurityLevel
from holdfast.api.podsecurity.violations import (
    Check,
    PodSecurityViolation,
    PodUnderCheck,
)


class _Row(NamedTuple):
    """One version of a check."""

    name: str
    since: int
    """The minor version of Kubernetes from which this implementation applies."""
    check: Check
    overrides: str = ""
    """The name of the baseline check that this one replaces."""


_ALLOWED_SELINUX_TYPES = ("container_t", "container_init_t", "container_kvm_t")
_relaxed = baseline.unless_in_user_namespace
_BASELINE = (
    _Row("appArmorProfile", 0, baseline.check_apparmor),
    _Row("capabilities_baseline", 0, baseline.check_capabilities),
    _Row("hostNamespaces", 0, baseline.host_namespaces),
    _Row("hostPathVolumes", 0, baseline.host_paths),
    _Row("hostPorts", 0, baseline.host_ports),
    _Row("hostProbesAndHostLifecycle", 34, baseline.probe_hosts),
    _Row("privileged", 0, baseline.check_privileged),
    _Row("procMount", 0, baseline.proc_mount),
    _Row("procMount", 35, _relaxed(baseline.proc_mount)),
    _Row("runtimeOptions", 0, baseline.check_runtime_options),
    _Row("seLinuxOptions", 0, baseline.make_selinux_check(*_ALLOWED_SELINUX_TYPES)),
    _Row(
        "seLinuxOptions",
        31,
        baseline.make_selinux_check(*_ALLOWED_SELINUX_TYPES, "container_engine_t"),
    ),
    _Row("seccompProfile_baseline", 19, baseline.check_seccomp),
    *(_Row("sysctls", since, baseline.make_sysctls_check(since)) for since in baseline.SYSCTLS),
)
_RESTRICTED = (
    _Row("allowPrivilegeEscalation", 8, restricted.check_privilege_escalation),
    _Row("capabilities_restricted", 22, restricted.check_capabilities, "capabilities_baseline"),
    _Row("procMount_restricted", 35, baseline.proc_mount, "procMount"),
    _Row("restrictedVolumes", 0, restricted.check_volumes, "hostPathVolumes"),
    _Row("runAsNonRoot", 0, restricted.non_root),
    _Row("runAsNonRoot", 35, _relaxed(restricted.non_root)),
    _Row("runAsUser", 23, restricted.check_run_as_user),
    _Row("runAsUser", 35, _relaxed(restricted.check_run_as_user)),
    _Row("seccompProfile_restricted", 19, restricted.check_seccomp, "seccompProfile_baseline"),
    _Row("volumeFills", 0, restricted.check_volume_fills),
    _Row("volumeFills", 35, _relaxed(restricted.check_volume_fills)),
)


@lru_cache(maxsize=256)
def _checks(level: PodSecurityLevel) -> tuple[Check, ...]:
    """Return a level's checks: baseline before restricted, each sorted by name."""
    if level.name == PRIVILEGED:
        return ()
    applicable_baseline = {row.name: row for row in _BASELINE if row.since <= level.minor}
    if level.name == BASELINE:
        return tuple(row.check for row in applicable_baseline.values())
    restricted_rows = {row.name: row for row in _RESTRICTED if row.since <= level.minor}
    overridden = {row.overrides for row in restricted_rows.values()}
    baseline_rows = [row for name, row in applicable_baseline.items() if name not in overridden]
    return tuple(row.check for row in (*baseline_rows, *restricted_rows.values()))


def evaluate(level: PodSecurityLevel, pod: PodUnderCheck) -> list[PodSecurityViolation]:
    """Return the pod's violations of a level."""
    return [violation for check in _checks(level) if (violation := check(pod)) is not None]


def format_violations(violations: list[PodSecurityViolation]) -> str:
    """Format violations as one line."""
    return ", ".join(map(str, violations))
