"""The facts of a healthy cluster, of which a test of a check replaces one."""

from __future__ import annotations

from typing import Any

from holdfast.api import kinds
from holdfast.api.meta.v1.custom_pb2 import CustomObject
from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool
from holdfast.cli.checks import facts
from holdfast.cli.checks.facts import CertificateSubject
from holdfast.cli.checks.kinds import CheckedObject
from holdfast.cli.checks.objects import ObjectsFact
from holdfast.cli.checks.results import CheckResult, evaluate_checks
from holdfast.cli.checks.table import check_registry
from holdfast.cli.features.backups.checks import BackupFact
from holdfast.cli.features.federation.checks import PlacementsFact
from holdfast.cli.features.machines.public_api import PublicApiFact
from holdfast.cli.features.machines.repair.check import InstallationFact
from holdfast.cli.features.storagepool.checks import StoragePoolFact
from holdfast.cli.features.users.checks import UsersFact

CHECKS = check_registry().checks
GIB, DAY_S, NOW = 1 << 30, 86400.0, 1_800_000_000.0
MEMBERS = tuple(
    facts.MemberFact(f"control-{n}", is_leader=n == 1, version="0.6.0", matched=1.0, ahead_s=0.1)
    for n in (1, 2, 3)
)
NODE = facts.NodeFact("node-1", agent="v0.6.0", runtime="1.6.20~ds1", ahead_s=-1)
CLUSTER = facts.ClusterFact(MEMBERS, (NODE,), client_version="0.6.0")
DISK = facts.DiskFact("/var", 100 * GIB, 50 * GIB)
RUNTIME = facts.RuntimeFact("/run/c.sock", "1.6.20", networks=("00-holdfast.conflist", "10-x.conf"))
KEY = facts.FileFact("/d/ca.key", 0o600, 0o600)
ADMIN = facts.CertificateFact(
    CertificateSubject.ADMIN, "/d/admin.kubeconfig", NOW - DAY_S, NOW + 364 * DAY_S
)
AGENT = facts.CertificateFact(
    CertificateSubject.NODE, "/d/tls.crt", NOW - DAY_S / 2, NOW + DAY_S / 2
)
CA_CERTIFICATE = facts.CertificateFact(
    CertificateSubject.CA, "/d/ca.pem", NOW - DAY_S, NOW + 3649 * DAY_S
)
TOKEN = facts.TokenFact("abcdef", DAY_S)


def listed(word: str, name: str, problem: str = "", namespace: str = "", **fields: Any) -> Any:
    """Return an object of the kind that a command line calls `word`, with its problem."""
    metadata = {"name": name, "namespace": namespace}
    message = kinds.by_word(word).message(metadata=metadata, **fields)
    return CheckedObject(word, message, problem)


EU = listed("federationmember", "eu", spec={"mayCoordinate": True})
US = listed("federationmember", "us", spec={"mayCoordinate": True})
PEER = listed("peernode", "west.n1", spec={"member": "west", "nodeName": "n1"})
EXPORT = CheckedObject("serviceexport", CustomObject(metadata={"name": "web", "namespace": "shop"}))
MOVE = listed("volumemove", "b", namespace="a")
STANDBY = listed("standby", "main")
HEALTHY: dict[Any, Any] = {
    "federation": [EU, US],
    "peer nodes": [PEER],
    "exports": [EXPORT],
    "restores": [listed("pvc", "data")],
    "standby": [STANDBY],
    "volume moves": [MOVE],
} | {
    type(fact): fact
    for fact in (
        facts.PythonFact("3.11.2", ">=3.11"),
        facts.MemoryFact(2 * GIB, GIB, GIB, "6.12.0"),
        facts.KernelFact("6.1.0-18-amd64", conntrack_count=100, conntrack_max=65536),
        facts.CgroupsFact(2, frozenset({"cpu", "memory", "pids"})),
        facts.ClockFact(synchronized=True, single_machine=False),
        facts.DisksFact((DISK,)),
        facts.SyncLatencyFact("/d", 0.002),
        facts.ToolsFact({"containerd": "1.6.20", "ip": ""}),
        facts.PreflightFact(),
        facts.ProgramsFact((facts.ProgramFact("control", True), facts.ProgramFact("node", True))),
        facts.RuntimesFact((RUNTIME,)),
        facts.KernelRulesFact({"netproxy": ()}),
        facts.FilesFact((KEY,)),
        facts.EtcdFact(("db-1:2379", "db-2"), encrypted=True),
        PlacementsFact([], ()),
        facts.CertificatesFact(NOW, (ADMIN, AGENT, CA_CERTIFICATE)),
        CLUSTER,
        ObjectsFact(()),
        facts.TokensFact((TOKEN,)),
        InstallationFact(()),
        PublicApiFact("11.0.0.1", is_open=False, is_chosen=False),
        UsersFact((), {}),
        StoragePoolFact(StoragePool(), ()),
        BackupFact(DAY_S, 90 * DAY_S),
        facts.PodsFact(
            (
                facts.PodFact("kube-system", "agent", ("main",), ("/",)),
                facts.PodFact("default", "web", (), ("/srv/data",)),
            )
        ),
    )
}


def check_results(check: str, fact: Any) -> list[CheckResult]:
    """Return one check's results when `fact` replaces the healthy fact with the same key."""
    key = check if isinstance(fact, list) else type(fact)
    return [
        outcome.result
        for outcome in evaluate_checks(CHECKS, HEALTHY | {key: fact})
        if outcome.check == check
    ]
