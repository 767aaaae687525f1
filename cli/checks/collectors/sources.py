"""Map each type of fact that `holdfast check` evaluates to the function that collects it.

Only the collectors that apply to this machine's roles are run.
"""

from __future__ import annotations

from typing import Any

from holdfast.cli.checks import facts
from holdfast.cli.checks.collectors import cluster, files, local, machine, preflight, volume_moves
from holdfast.cli.checks.collectors.federation import collect_federation
from holdfast.cli.checks.collectors.multicluster import collect_services
from holdfast.cli.checks.collectors.peer_nodes import collect_peer_nodes
from holdfast.cli.checks.collectors.placements import collect_placements
from holdfast.cli.checks.collectors.restores import collect_restores
from holdfast.cli.checks.collectors.runner import Collector, run_collectors
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.checks.collectors.standbys import collect_standbys
from holdfast.cli.checks.evaluators.peer_nodes import PeerNodesFact
from holdfast.cli.checks.evaluators.restores import RestoresFact
from holdfast.cli.checks.evaluators.standbys import StandbysFact
from holdfast.cli.checks.results import UnknownFact

MACHINE: dict[type, Collector] = {
    facts.PythonFact: machine.collect_python,
    facts.MemoryFact: machine.collect_memory,
    facts.KernelFact: machine.collect_kernel,
    facts.CgroupsFact: machine.collect_cgroups,
    facts.ClockFact: machine.collect_clock,
    facts.DisksFact: machine.collect_disks,
    facts.SyncLatencyFact: machine.collect_sync_latency,
    facts.ToolsFact: machine.collect_tools,
    facts.PreflightFact: preflight.collect_conflicts,
    facts.ProgramsFact: local.collect_programs,
    facts.EtcdFact: local.collect_etcd,
    facts.RuntimesFact: local.collect_runtimes,
    facts.KernelRulesFact: local.collect_kernel_rules,
}
"""Collectors for a machine that is, or will be, part of a cluster."""
CLUSTER: dict[type, Collector] = {
    facts.FilesFact: files.collect_files,
    facts.CertificatesFact: files.collect_certificates,
    facts.ClusterFact: cluster.collect_cluster,
    facts.SharedServicesFact: collect_services,
    PeerNodesFact: collect_peer_nodes,
    facts.TokensFact: cluster.collect_tokens,
    facts.BackupFact: cluster.collect_backup,
    facts.PodsFact: cluster.collect_pods,
    facts.FederationFact: collect_federation,
    facts.VolumeMovesFact: volume_moves.collect_volume_moves,
    RestoresFact: collect_restores,
    facts.PlacementsFact: collect_placements,
    StandbysFact: collect_standbys,
}
"""Collectors that always run, even on a machine that is only a client of the cluster.

On such a machine, the first two check the kubeconfig's permissions and certificate.
"""


async def collect_all(scope: CheckScope) -> dict[type, Any]:
    """Collect all facts that apply to the scope."""
    if scope.access_error:
        # This user cannot inspect the local programs, so every fact about the machine is unknown.
        unknown = dict.fromkeys(MACHINE, UnknownFact(scope.access_error))
        return unknown | await run_collectors(CLUSTER, scope)
    return await run_collectors(MACHINE | CLUSTER if scope.roles else CLUSTER, scope)
