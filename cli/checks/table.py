"""The list of all checks of `holdfast check`, in display order.

The checks cover the goals of the CIS Kubernetes Benchmark that apply to Holdfast: file permissions
(`files`), certificate renewal (`certificates`), short-lived join tokens (`tokens`), few privileged
pods (`pods`) and safe kernel settings (`kernel`). The benchmark's recommendations on component
flags have no counterpart: there is no anonymous access, and node agents serve no API.

Each entry gives a check's name, its description, the type of the data (the "fact") that it needs,
and the function that evaluates that data. A feature adds its own in its module `checks`.
"""

from __future__ import annotations

from functools import cache, partial
from typing import TYPE_CHECKING, Any

from holdfast.api.feature_table import register_features
from holdfast.cli.checks import facts, objects
from holdfast.cli.checks.collectors.runner import Collector
from holdfast.cli.checks.evaluators import cluster, machine, security, versions
from holdfast.cli.checks.results import FactKey, HealthCheck
from holdfast.runtime import traits

if TYPE_CHECKING:
    from holdfast.cli.checks.kinds import KindCheck

_CORE: tuple[HealthCheck[Any], ...] = (
    HealthCheck("python", "Python version and packages", facts.PythonFact, machine.check_python),
    HealthCheck("memory", "total and available memory", facts.MemoryFact, machine.check_memory),
    HealthCheck(
        "kernel",
        "version, modules, settings, tracked connections",
        facts.KernelFact,
        machine.check_kernel,
    ),
    HealthCheck(
        "cgroups", "controllers for resource limits", facts.CgroupsFact, machine.check_cgroups
    ),
    HealthCheck("clock", "time synchronization", facts.ClockFact, machine.check_clock),
    HealthCheck(
        "disk space",
        "free space for the data directories and the runtime",
        facts.DisksFact,
        machine.check_disks,
    ),
    HealthCheck(
        "disk speed",
        "sync latency of the control node's disk",
        facts.SyncLatencyFact,
        machine.check_sync_latency,
    ),
    HealthCheck(
        "tools", "required programs and their versions", facts.ToolsFact, machine.check_tools
    ),
    HealthCheck(
        "obstacles",
        "ports and address ranges in use, other clusters and their leftovers",
        facts.PreflightFact,
        machine.check_conflicts,
    ),
    HealthCheck(
        "programs",
        "whether Holdfast's programs are running",
        facts.ProgramsFact,
        machine.check_programs,
    ),
    HealthCheck(
        traits.DEFAULT.name,
        "whether the runtime can start pods",
        facts.RuntimesFact,
        machine.check_runtimes,
    ),
    HealthCheck(
        "packet rules",
        "netproxy's rules in the kernel",
        facts.KernelRulesFact,
        machine.check_kernel_rules,
    ),
    HealthCheck(
        "files", "modes and owners of secrets and programs", facts.FilesFact, security.check_files
    ),
    HealthCheck(
        "etcd", "encryption of the connection to etcd", facts.EtcdFact, security.check_etcd
    ),
    HealthCheck(
        "certificates", "expiry dates", facts.CertificatesFact, security.check_certificates
    ),
    HealthCheck(
        "control nodes",
        "availability, leadership and replication lag",
        facts.ClusterFact,
        cluster.control_nodes,
    ),
    HealthCheck("nodes", "node conditions", facts.ClusterFact, cluster.nodes),
    HealthCheck(
        "ports", "reachability of the control nodes' ports", facts.ClusterFact, cluster.check_ports
    ),
    HealthCheck(
        "versions",
        "version skew of control nodes, agents and the runtime",
        facts.ClusterFact,
        versions.versions,
    ),
    HealthCheck(
        "clocks", "clock skew between machines", facts.ClusterFact, cluster.check_clock_offsets
    ),
    HealthCheck("tokens", "long-lived join tokens", facts.TokensFact, security.check_tokens),
    HealthCheck("pods", "pods with root access to their node", facts.PodsFact, security.check_pods),
)


class CheckRegistry:
    """The checks of the core and of the features."""

    def __init__(self) -> None:
        self.checks = list(_CORE)
        self.collectors: dict[FactKey, Collector] = {}
        """The collectors of the added checks, by the key of their fact."""
        self.covered = set[str]()
        """The resources and reason codes that the check `objects` leaves out.

        Holdfast adds none, so that `check` shows all that `why -A` lists.
        """

    def add(self, check: HealthCheck[Any], collector: Collector, after: str = "") -> None:
        """Add a check of the cluster behind the one named `after`, or else at the end."""
        names = [known.name for known in self.checks]
        self.checks.insert(names.index(after) + 1 if after in names else len(names), check)
        self.collectors[check.fact] = collector

    def add_kind(self, check: KindCheck, after: str = "") -> None:
        """Like `add`, for a check of the objects of a kind."""
        entry = HealthCheck(check.name, check.description, check.name, check.evaluate)
        self.add(entry, check.collect, after)


@cache
def check_registry() -> CheckRegistry:
    """Return all checks."""
    registry = register_features("cli", "checks", CheckRegistry())
    evaluate = partial(objects.check_objects, registry.covered)
    check = HealthCheck("objects", "lasting problems of objects", objects.ObjectsFact, evaluate)
    registry.add(check, objects.collect_objects)
    return registry
