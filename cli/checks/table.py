"""The list of all checks of `holdfast check`, in display order.

The checks cover the goals of the CIS Kubernetes Benchmark that apply to Holdfast: file permissions
(`files`), certificate renewal (`certificates`), short-lived join tokens (`tokens`), few privileged
pods (`pods`) and safe kernel settings (`kernel`). The benchmark's recommendations on component
flags have no counterpart: there is no anonymous access, and node agents serve no API.

Each entry gives a check's name, its description, the type of the data (the "fact") that it needs,
and the function that evaluates that data.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.cli.checks import facts
from holdfast.cli.checks.evaluators import cluster, installation, machine, security, versions
from holdfast.cli.checks.evaluators.federation import check_federation
from holdfast.cli.checks.evaluators.multicluster import check_services
from holdfast.cli.checks.evaluators.peer_nodes import PeerNodesFact, check_peer_nodes
from holdfast.cli.checks.evaluators.placements import check_placements
from holdfast.cli.checks.evaluators.restores import RestoresFact, check_restores
from holdfast.cli.checks.evaluators.standbys import StandbysFact, check_standbys
from holdfast.cli.checks.evaluators.volume_moves import check_volume_moves
from holdfast.cli.checks.results import HealthCheck

CHECKS: tuple[HealthCheck[Any], ...] = (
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
        "free space for the data directories and containerd",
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
        "tools", "required programs and their versions", facts.ToolsFact, installation.check_tools
    ),
    HealthCheck(
        "obstacles",
        "ports and address ranges in use, other clusters and their leftovers",
        facts.PreflightFact,
        installation.check_conflicts,
    ),
    HealthCheck(
        "programs",
        "whether Holdfast's programs are running",
        facts.ProgramsFact,
        installation.check_programs,
    ),
    HealthCheck(
        "containerd", "whether it can start pods", facts.RuntimesFact, installation.check_runtimes
    ),
    HealthCheck(
        "packet rules",
        "netproxy's rules in the kernel",
        facts.KernelRulesFact,
        installation.check_kernel_rules,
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
    HealthCheck("peer nodes", "routes to federated clusters", PeerNodesFact, check_peer_nodes),
    HealthCheck(
        "ports", "reachability of the control nodes' ports", facts.ClusterFact, cluster.check_ports
    ),
    HealthCheck(
        "versions",
        "version skew of control nodes, agents and containerd",
        facts.ClusterFact,
        versions.versions,
    ),
    HealthCheck(
        "clocks", "clock skew between machines", facts.ClusterFact, cluster.check_clock_offsets
    ),
    HealthCheck(
        "exports", "multi-cluster Services and conflicts", facts.SharedServicesFact, check_services
    ),
    HealthCheck("tokens", "long-lived join tokens", facts.TokensFact, security.check_tokens),
    HealthCheck("backup", "age of the last backup", facts.BackupFact, cluster.check_backup),
    HealthCheck("pods", "pods with root access to their node", facts.PodsFact, security.check_pods),
    HealthCheck("federation", "silent member clusters", facts.FederationFact, check_federation),
    HealthCheck(
        "volume moves", "moves that cannot advance", facts.VolumeMovesFact, check_volume_moves
    ),
    HealthCheck("restores", "claims that are filled from backups", RestoresFact, check_restores),
    HealthCheck("placements", "stalled Placements", facts.PlacementsFact, check_placements),
    HealthCheck("standby", "the backups that standbys hold", StandbysFact, check_standbys),
)
