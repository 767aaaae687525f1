"""What users do to a cluster during a year. `OPERATIONS` lists it all.

A variant must work in any state, and creates what it needs if an earlier step has not. It leaves
its results, such as a rollback, a policy or a copy, for the later steps to meet.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
import time
from collections.abc import Callable
from enum import Flag, auto
from functools import partial
from typing import Any, NamedTuple

from tests.support.cluster import HOLDFAST, haproxy_pids
from tests.support.waiting import until
from tests.year import checkers, pool_operations
from tests.year.teams import APPLY_SITE, COMMAND_S, TIMEOUT, NamespaceUser, RecoveryPoint, YearTeam

KEPT = 2
"""How many backups, and how many snapshots, a team keeps."""
SNAPSHOT_GROUP = "snapshot.storage.k8s.io"


class MayAffect(Flag):
    """What a variant may affect. The checkers require that everything else is untouched."""

    NOTHING = 0
    OBJECTS = auto()
    """The objects that the team created."""
    PODS = auto()
    REQUESTS = auto()
    BOTH_TEAMS = auto()
    """The other flags apply to the other team too."""
    CREDENTIALS = auto()
    """Both teams must sign in again."""
    ROLLOUT = OBJECTS | PODS
    RESTART = PODS | REQUESTS


class OperationVariant(NamedTuple):
    """One way to perform an operation."""

    perform: Callable[[YearTeam], None]
    may_affect: MayAffect = MayAffect.NOTHING
    prepare: Callable[[YearTeam], None] = lambda _: None
    """Brings about the state that the variant needs. `may_affect` does not restrict it."""


def release(team: YearTeam) -> None:
    team.release(team.number(), team.releases[-1].setting)


def release_badly(defect: str, team: YearTeam) -> None:
    team.install("shop", "shop", version=team.number(), defect=defect)
    team.fails("rolled back", "rollout", "status", "deployment/shop", TIMEOUT)
    team.rolled_back.add("shop")


def configure_shop(team: YearTeam) -> None:
    team.release(team.releases[-1].version, team.number())


def configure_postgres(team: YearTeam) -> None:
    team.install("db", "database", connections=100 + team.number())
    team.await_rollout("statefulset/db")


def configure_redis(team: YearTeam) -> None:
    team.compose("up", "--wait", clients=100 + team.number())


def undo_with_helm(team: YearTeam) -> None:
    wanted = team.releases[-1] if "shop" in team.rolled_back else team.releases[-2:][0]
    team.helm("rollback", "shop", str(wanted.revision), "--history-max=0")
    team.await_release(wanted)


def undo_rollout(team: YearTeam) -> None:
    edition = team.edition
    if "pages" not in team.rolled_back:
        team.publish()
    team.holdfast("rollout", "undo", "deployment/pages")
    team.await_rollout("deployment/pages")
    team.edition = edition
    team.rolled_back.discard("pages")


def undo_atomic_apply(team: YearTeam) -> None:
    """Apply a snapshot together with a release that fails. The undo must keep the snapshot."""
    point = team.recovery_point()
    manifest = f"{_snapshot(point)}\n---\n{team.site(team.number(), crashes=True)}"
    team.fails("rolled back", *APPLY_SITE, "--atomic", TIMEOUT, stdin=manifest)
    _keep_snapshot(team, point)


def prune_during_bad_release(team: YearTeam) -> None:
    team.holdfast(*APPLY_SITE, stdin=team.site(team.number(), crashes=True))
    team.fails("rolled back", "rollout", "status", "deployment/pages", TIMEOUT)
    team.rolled_back.add("pages")


def back_up(team: YearTeam) -> None:
    point = team.recovery_point()
    team.admin.holdfast("backup", "create", point.name, "--max-pause=60s")
    team.backups.append(point)
    if len(team.backups) > KEPT:
        team.admin.holdfast("backup", "delete", team.backups.pop(0).name)


def restore(index: int, team: YearTeam) -> None:
    if team.restored is not None:
        _delete_copy(team)
    point = team.backups[index]
    target = f"--to-namespace={team.copy.namespace}"
    team.admin.holdfast("restore", point.name, target, "--yes", TIMEOUT)
    team.restored = point
    checkers.eventually(lambda: checkers.workloads_run(team.copy))
    checkers.eventually(lambda: checkers.copy_matches_its_backup(team))


def uninstall_copy(team: YearTeam) -> None:
    """Remove each application from the copy with the tool that installed the original."""
    if team.restored is None:
        restore(-1, team)
    else:
        checkers.eventually(lambda: checkers.copy_matches_its_backup(team))
    team.copy.helm("uninstall", "shop", "db")
    team.copy.compose("down", "--volumes")
    team.copy.holdfast("delete", "deployment,service,ingress,secret", "-l", "app=blog")
    nothing = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "nothing"}}
    team.copy.holdfast(*APPLY_SITE, stdin=json.dumps(nothing))
    for resource in ("pods", "persistentvolumeclaims"):
        is_empty = partial(lambda name: not team.copy.objects(name), resource)
        until(is_empty, f"the copy has no {resource}", poll_s=checkers.POLL_S)
    _delete_copy(team)


def _delete_copy(team: YearTeam) -> None:
    team.admin.holdfast("delete", "namespace", team.copy.namespace, TIMEOUT)
    team.restored = None


def take_snapshot(team: YearTeam) -> None:
    point = team.recovery_point()
    team.holdfast("apply", "-f", "-", "--wait", TIMEOUT, stdin=_snapshot(point))
    _keep_snapshot(team, point)


def _snapshot(point: RecoveryPoint) -> str:
    return (
        f"apiVersion: {SNAPSHOT_GROUP}/v1\nkind: VolumeSnapshot\n"
        f"metadata: {{name: {point.name}}}\nspec: {{source: {{persistentVolumeClaimName: db}}}}"
    )


def _keep_snapshot(team: YearTeam, point: RecoveryPoint) -> None:
    team.snapshots.append(point)
    if len(team.snapshots) > KEPT:
        team.holdfast("delete", "volumesnapshot", team.snapshots.pop(0).name, TIMEOUT)


def clone_claim(team: YearTeam) -> None:
    _run_clone(team, {"kind": "PersistentVolumeClaim", "name": "db"}, team.recovery_point())


def clone_snapshot(team: YearTeam) -> None:
    point = team.snapshots[-1]
    source = {"apiGroup": SNAPSHOT_GROUP, "kind": "VolumeSnapshot", "name": point.name}
    _run_clone(team, source, point)


def _run_clone(team: YearTeam, source: dict[str, str], point: RecoveryPoint) -> None:
    """Start a second PostgreSQL from a data source, check its rows and indexes, and remove it."""
    team.install("clone", "database", dataSource=source, storageClass=point.storage_class)
    team.await_rollout("statefulset/clone")
    script = (
        "export PGHOST=/tmp PGUSER=postgres; pg_amcheck --install-missing --heapallindexed >&2; "
        "psql -Atc 'select id from rows'"
    )
    rows = team.holdfast("exec", "clone-0", "--", "sh", "-ec", script).split()
    checkers.has_rows("the clone", map(int, rows), point.rows)
    team.helm("uninstall", "clone", "--wait")


def move(workload: str, team: YearTeam) -> None:
    """Take a database to another node. With a replicated volume, only its pod must move."""
    pod, claim = team.pod(workload), team.claim(workload).metadata.name
    if team.is_replicated(workload):
        team.admin.holdfast("cordon", pod.spec.nodeName)
        team.holdfast("delete", "pod", pod.metadata.name, TIMEOUT)
        _await_departure(team, workload, pod.spec.nodeName)
        team.admin.holdfast("uncordon", pod.spec.nodeName)
    else:
        team.holdfast("volume", "move", claim)
    checkers.eventually(lambda: checkers.workloads_run(team))
    assert team.pod(workload).spec.nodeName != pod.spec.nodeName, "the pod has not moved"


def _await_departure(team: YearTeam, workload: str, node: str) -> None:
    has_left = partial(checkers.runs_elsewhere, team, workload, node)
    until(has_left, f"{workload} has left {node}", checkers.SETTLE_S, checkers.POLL_S)


def drain(team: YearTeam, *, move_volumes: bool) -> None:
    """Drain the database's node. If its volume stays, the shop is down until the node returns."""
    node, began = team.pod("db").spec.nodeName, time.monotonic()
    is_replicated = team.is_replicated("db")
    flags = ["--move-volumes"] if move_volumes else []
    team.admin.holdfast("drain", node, "--delete-emptydir-data", "--timeout=300s", *flags)
    if move_volumes:
        checkers.eventually(lambda: checkers.workloads_run(team))
    elif is_replicated:
        _await_departure(team, "db", node)
    else:
        checkers.outage_is_reported(team, began)
    team.admin.holdfast("uncordon", node)


def _peer(namespace: str, name: str) -> dict[str, Any]:
    return {
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
        "podSelector": {"matchLabels": {"app.kubernetes.io/name": name}},
    }


NEIGHBORS = {"podSelector": {}}
ADMITS_GATEWAY = {"ingress": [{"from": [NEIGHBORS, _peer("kube-system", "holdfast-gateway")]}]}
ADMITS_NGINX = {"ingress": [{"from": [NEIGHBORS, _peer("ingress-nginx", "ingress-nginx")]}]}
BLOCKS_GATEWAY = {"ingress": [{"from": [NEIGHBORS]}]}
BLOCKS_DNS = {"policyTypes": ["Egress"], "egress": [{"to": [NEIGHBORS]}]}


def set_policy(rules: dict[str, Any], team: YearTeam) -> None:
    policy = {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": "front"},
        "spec": {"podSelector": {"matchLabels": {"tier": "front"}}, **rules},
    }
    team.holdfast("apply", "-f", "-", stdin=json.dumps(policy))


def set_wrong_policy(rules: dict[str, Any], team: YearTeam) -> None:
    began = time.monotonic()
    set_policy(rules, team)
    checkers.outage_is_reported(team, began)
    team.holdfast("delete", "networkpolicy", "front")


def revoke(kind: str, team: YearTeam) -> None:
    """Delete the user's RoleBinding or ServiceAccount, which must end all of the user's streams."""
    _ends_streams(team, partial(team.admin.holdfast, "delete", kind, "developer"))
    if kind == "rolebinding":
        team.grant_role()
    else:
        team.admin.holdfast("create", "serviceaccount", "developer")
        team.sign_in()


def remove_colleague(team: YearTeam) -> None:
    name = f"colleague-{team.namespace}-{team.number()}"
    colleague = NamespaceUser(team.lab, team.config.with_stem(name), team.namespace)
    team.admin.holdfast("user", "add", name, f"--file={colleague.config}")
    _ends_streams(colleague, partial(team.lab.holdfast, "user", "remove", name))
    assert team.lab.attempt(*colleague.command("get", "pods")).returncode == 1


def _ends_streams(user: NamespaceUser, action: Callable[[], object]) -> None:
    commands = (
        ("get", "secrets", "--watch"),
        ("logs", "db-0", "--follow", "--tail=1"),
        ("exec", "db-0", "--", "sh", "-c", "echo; sleep 200; true"),
    )
    with contextlib.ExitStack() as stack:
        streams = []
        for arguments in commands:
            command = user.command(*arguments)
            stream = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
            streams.append(stack.enter_context(stream))
            stack.callback(stream.kill)
        for stream in streams:
            assert stream.stdout.readline() and stream.poll() is None, f"{stream.args} ended early"
        action()
        for stream in streams:
            stream.communicate(timeout=checkers.SETTLE_S)


def rotate(command: str, team: YearTeam) -> None:
    assert "Completed" in team.admin.holdfast("cluster", command, "--overlap=15s", TIMEOUT)


def rotate_encryption_key(team: YearTeam) -> None:
    team.admin.holdfast("cluster", "rotate-key")


def restart_cluster(team: YearTeam) -> None:
    team.lab.run(HOLDFAST, "down", timeout_s=COMMAND_S)
    team.lab.run(HOLDFAST, "up", "--detach", timeout_s=COMMAND_S)


def kill_program(program: str, team: YearTeam) -> None:
    _kill(lambda: team.lab.pids(program))


def kill_on_nodes(program: str, team: YearTeam) -> None:
    """Kill a program that nodes need, and wait for them, because a move requires Ready nodes."""
    kill_program(program, team)
    checkers.eventually(lambda: checkers.nodes_serve(team))


def kill_haproxy(team: YearTeam) -> None:
    _kill(lambda: haproxy_pids(team.lab.data_dir))


def kill_database(workload: str, command: bytes, team: YearTeam) -> None:
    uid = team.pod(workload).metadata.uid
    _kill(lambda: team.lab.processes_of(uid, command))


def _kill(find: Callable[[], list[int]]) -> None:
    """Kill the processes that `find` returns, and wait until it returns a new one."""
    victims = set(find())
    assert victims, "there is no process to kill"
    for pid in victims:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    until(lambda: set(find()) - victims, "the process is restarted", poll_s=checkers.POLL_S)


def delete_pods(team: YearTeam) -> None:
    team.holdfast("delete", "pods", "--all", TIMEOUT)


_ANYTHING = MayAffect.ROLLOUT | MayAffect.REQUESTS
_ALL_RESTART = MayAffect.RESTART | MayAffect.BOTH_TEAMS
_OUTAGE = MayAffect.OBJECTS | MayAffect.REQUESTS
_ALL_REQUESTS = MayAffect.REQUESTS | MayAffect.BOTH_TEAMS
_REPLICATE = pool_operations.replicate_postgres

OPERATIONS: dict[str, dict[str, OperationVariant]] = {
    "release": {
        "helm": OperationVariant(release, MayAffect.ROLLOUT),
        "deploy": OperationVariant(YearTeam.deploy_blog, MayAffect.ROLLOUT),
    },
    "bad-release": {
        "crash": OperationVariant(partial(release_badly, "crash"), MayAffect.ROLLOUT),
        "errors": OperationVariant(partial(release_badly, "errors"), _ANYTHING),
        "hang": OperationVariant(partial(release_badly, "hang"), _ANYTHING),
    },
    "configure": {
        "shop": OperationVariant(configure_shop, MayAffect.ROLLOUT),
        "postgres": OperationVariant(configure_postgres, _ANYTHING),
        "redis": OperationVariant(configure_redis, _ANYTHING),
    },
    "undo": {
        "helm": OperationVariant(undo_with_helm, MayAffect.ROLLOUT),
        "rollout": OperationVariant(undo_rollout, MayAffect.ROLLOUT),
        "atomic": OperationVariant(undo_atomic_apply, _ANYTHING),
    },
    "prune": {
        "good": OperationVariant(YearTeam.publish, MayAffect.ROLLOUT),
        "bad": OperationVariant(prune_during_bad_release, MayAffect.ROLLOUT),
    },
    # Backups, snapshots and clones may pause the databases for longer than a client waits.
    "backup": {"paused": OperationVariant(back_up, MayAffect.REQUESTS)},
    "snapshot": {"postgres": OperationVariant(take_snapshot, MayAffect.REQUESTS)},
    "clone": {
        "claim": OperationVariant(clone_claim, MayAffect.REQUESTS),
        "snapshot": OperationVariant(clone_snapshot),
    },
    "restore": {
        "newest": OperationVariant(partial(restore, -1)),
        "oldest": OperationVariant(partial(restore, 0)),
    },
    "uninstall": {"copy": OperationVariant(uninstall_copy)},
    "move": {
        "postgres": OperationVariant(partial(move, "db"), MayAffect.RESTART),
        "redis": OperationVariant(partial(move, "redis"), MayAffect.RESTART),
    },
    "convert": {
        "postgres": OperationVariant(partial(pool_operations.convert, "db"), _ANYTHING),
        "redis": OperationVariant(partial(pool_operations.convert, "redis"), _ANYTHING),
    },
    # Writes to the pool wait while it is full, and for a moment when a disk joins or leaves.
    "pool": {
        "failover": OperationVariant(pool_operations.fail_over, _ALL_RESTART, _REPLICATE),
        "replace-disk": OperationVariant(pool_operations.replace_disk, _ALL_REQUESTS, _REPLICATE),
        "full": OperationVariant(pool_operations.fill, _ALL_REQUESTS, _REPLICATE),
    },
    "drain": {
        "pods": OperationVariant(partial(drain, move_volumes=False), _ALL_RESTART),
        "volumes": OperationVariant(partial(drain, move_volumes=True), _ALL_RESTART),
    },
    "policy": {
        "admit-gateway": OperationVariant(partial(set_policy, ADMITS_GATEWAY), MayAffect.OBJECTS),
        "admit-nginx": OperationVariant(partial(set_policy, ADMITS_NGINX), MayAffect.OBJECTS),
        "block-gateway": OperationVariant(partial(set_wrong_policy, BLOCKS_GATEWAY), _OUTAGE),
        "block-dns": OperationVariant(partial(set_wrong_policy, BLOCKS_DNS), _OUTAGE),
    },
    "revoke": {
        "role": OperationVariant(partial(revoke, "rolebinding"), MayAffect.OBJECTS),
        "account": OperationVariant(partial(revoke, "serviceaccount")),
        "user": OperationVariant(remove_colleague),
    },
    "rotate": {
        "ca": OperationVariant(partial(rotate, "rotate-ca"), MayAffect.CREDENTIALS),
        "token-key": OperationVariant(partial(rotate, "rotate-token-key"), MayAffect.CREDENTIALS),
        "encryption-key": OperationVariant(rotate_encryption_key),
    },
    "restart": {"cluster": OperationVariant(restart_cluster, _ALL_RESTART)},
    "kill": {
        "control": OperationVariant(partial(kill_program, "holdfast.control")),
        "agents": OperationVariant(partial(kill_on_nodes, "holdfast.node")),
        "gateways": OperationVariant(partial(kill_program, "holdfast.gateway")),
        "storage": OperationVariant(partial(kill_program, "holdfast.storaged")),
        "containerd": OperationVariant(partial(kill_on_nodes, "containerd")),
        # The proxies are also the DNS servers.
        "proxies": OperationVariant(partial(kill_program, "holdfast.netproxy"), _ALL_REQUESTS),
        "haproxy": OperationVariant(kill_haproxy, _ALL_REQUESTS),
        "postgres": OperationVariant(partial(kill_database, "db", b"postgres"), MayAffect.RESTART),
        "redis": OperationVariant(partial(kill_database, "redis", b"redis"), MayAffect.RESTART),
        "pods": OperationVariant(delete_pods, MayAffect.RESTART),
    },
}
"""Each operation's variants, by name."""
