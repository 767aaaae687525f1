"""Map each type of fact that `holdfast check` evaluates to the function that collects it.

Only the collectors that apply to this machine's roles are run.
"""

from __future__ import annotations

from functools import partial
from typing import Any

from holdfast.cli.checks import facts
from holdfast.cli.checks.collectors import cluster, files, local, machine
from holdfast.cli.checks.collectors.runner import Collector, run_collectors
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.checks.objects import PATIENT_TIMEOUT_S
from holdfast.cli.checks.results import FactKey, UnknownFact
from holdfast.cli.checks.table import check_registry

MACHINE: dict[FactKey, Collector] = {
    facts.PythonFact: machine.collect_python,
    facts.MemoryFact: machine.collect_memory,
    facts.KernelFact: machine.collect_kernel,
    facts.CgroupsFact: machine.collect_cgroups,
    facts.ClockFact: machine.collect_clock,
    facts.DisksFact: machine.collect_disks,
    facts.SyncLatencyFact: machine.collect_sync_latency,
    facts.ToolsFact: machine.collect_tools,
    facts.PreflightFact: local.collect_conflicts,
    facts.ProgramsFact: local.collect_programs,
    facts.EtcdFact: local.collect_etcd,
    facts.RuntimesFact: local.collect_runtimes,
    facts.KernelRulesFact: local.collect_kernel_rules,
}
"""Collectors for a machine that is, or will be, part of a cluster."""
_CLUSTER: dict[FactKey, Collector] = {
    facts.FilesFact: files.collect_files,
    facts.CertificatesFact: files.collect_certificates,
    facts.ClusterFact: cluster.collect_cluster,
    facts.TokensFact: cluster.collect_tokens,
    facts.PodsFact: cluster.collect_pods,
}
"""Collectors that always run, even on a machine that is only a client of the cluster.

On such a machine, the first two check the kubeconfig's permissions and certificate.
"""


def cluster_collectors() -> dict[FactKey, Collector]:
    """Return the collectors that always run, including those of the features."""
    return _CLUSTER | check_registry().collectors


async def collect_all(scope: CheckScope) -> dict[FactKey, Any]:
    """Collect all facts that apply to the scope."""
    always = cluster_collectors()
    if scope.access_error:
        # This user cannot inspect the local programs, so every fact about the machine is unknown.
        unknown = dict.fromkeys(MACHINE, UnknownFact(scope.access_error))
        found = unknown | await run_collectors(always, scope)
    else:
        found = await run_collectors(MACHINE | always if scope.roles else always, scope)
    if _lacks_an_answer(found.get(facts.ClusterFact)):
        # The collectors themselves may have kept a busy machine from answering, so ask again alone.
        patient = partial(cluster.collect_cluster, timeout_s=PATIENT_TIMEOUT_S)
        again = await run_collectors({facts.ClusterFact: patient}, scope)
        if isinstance(again.get(facts.ClusterFact), facts.ClusterFact):
            found |= again
    return found


def _lacks_an_answer(fact: facts.ClusterFact | UnknownFact | None) -> bool:
    if not isinstance(fact, facts.ClusterFact):
        return fact is not None
    has_leader = any(member.is_leader for member in fact.members)
    is_silent = any(member.error or member.closed_ports for member in fact.members)
    return not fact.rejected and (is_silent or not has_leader)
