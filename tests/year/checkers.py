"""The checks that follow each step. Each raises AssertionError, with what it found."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Iterable, Set

from holdfast.api.client import Client
from holdfast.api.errors import ApiError
from holdfast.api.objects import readiness
from holdfast.api.rpc.v1.planning_pb2 import UrlRequest
from holdfast.cli.input import resource_args
from holdfast.cli.output import diagnosis, problems
from tests.year.load import request
from tests.year.plan import TEAMS
from tests.year.teams import NamespaceUser, YearTeam

SETTLE_S = 120.0
"""How long the cluster may take to converge after a step."""
POLL_S = 0.5
WORKLOADS = ["blog", "db", "pages", "redis", "shop"]
DECLARED = (
    "configmaps",
    "secrets",
    "services",
    "persistentvolumeclaims",
    "deployments.apps",
    "statefulsets.apps",
    "ingresses.networking.k8s.io",
    "networkpolicies.networking.k8s.io",
    "rolebindings.rbac.authorization.k8s.io",
)
COPY_ROW = -1
"""The row that is written to each copy. The load writes only positive numbers."""


def eventually(check: Callable[[], object]) -> None:
    """Repeat a check until it passes. After SETTLE_S, raise its last error."""
    deadline = time.monotonic() + SETTLE_S
    while True:
        try:
            check()
            return
        except (AssertionError, ApiError):
            if time.monotonic() > deadline:
                raise
        time.sleep(POLL_S)


def workloads_run(user: NamespaceUser) -> None:
    """Check that each workload has exactly one pod, which is ready."""
    states = {
        pod.metadata.name: not pod.metadata.HasField("deletionTimestamp")
        and any((each.type, each.status) == ("Ready", "True") for each in pod.status.conditions)
        for pod in user.objects("pods")
    }
    names = sorted(name.partition("-")[0] for name in states)
    assert names == WORKLOADS and all(states.values()), f"ready in {user.namespace}: {states}"


def runs_elsewhere(user: NamespaceUser, workload: str, node: str) -> bool:
    """Return whether a workload has a ready pod on another node than this one."""
    pods = (pod for pod in user.objects("pods") if pod.metadata.name.startswith(workload))
    return any(readiness.pod_ready(pod) and pod.spec.nodeName != node for pod in pods)


def nodes_serve(team: YearTeam) -> None:
    """Check that the team's nodes run commands in its pods, and that all nodes are Ready."""
    for pod in {pod.spec.nodeName: pod for pod in team.objects("pods")}.values():
        team.holdfast("exec", pod.metadata.name, "--", "true")
    for node in team.admin.call(lambda client: client.list("nodes")).objects:
        assert readiness.node_ready(node), f"{node.metadata.name} is not Ready"


def requests_succeed(team: YearTeam) -> None:
    """Check that the shop and the site serve their last good releases, without failures."""
    began = time.monotonic()
    served = request(team.gateway, team.load.host)
    assert served == team.releases[-1].page, f"{served!r} is served instead of {team.releases[-1]}"
    served = request(team.gateway, f"pages.{team.namespace}.example")
    assert served == f"edition {team.edition}", f"{served!r} is served instead of {team.edition}"
    request(team.gateway, team.load.host, "/rows/0", "POST")
    no_request_failed(team, since=began - 1)


def no_request_failed(team: YearTeam, since: float) -> None:
    """Check the team's steady load, from a moment on the monotonic clock."""
    failures = team.load.failures_since(since)
    assert not failures, f"{len(failures)} requests failed: {failures[:5]}"


def has_rows(place: str, stored: Iterable[int], acknowledged: Set[int]) -> None:
    """Check that a database has all these rows."""
    lost = sorted(acknowledged - set(stored))
    assert not lost, f"{place} has lost {len(lost)} acknowledged rows, such as {lost[:5]}"


def data_is_kept(team: YearTeam) -> None:
    """Check that both databases have every acknowledged row, and none that a copy wrote."""
    acknowledged = set(team.load.acknowledged)
    for database, rows in json.loads(request(team.gateway, team.load.host, "/rows")).items():
        has_rows(f"{database} of {team.namespace}", rows, acknowledged)
        assert COPY_ROW not in rows, f"the copy wrote to {database} of {team.namespace}"
    snapshots = team.objects("volumesnapshots.snapshot.storage.k8s.io")
    kept = {each.metadata.name for each in snapshots if not each.metadata.deletionTimestamp.seconds}
    lost = {point.name for point in team.snapshots} - kept
    assert not lost, f"these snapshots were deleted: {lost}"


def copy_matches_its_backup(team: YearTeam) -> None:
    """Write a row through the copy's shop, and check the copy's releases and data."""
    assert team.restored is not None
    get = "timeout 10 wget -qO-"
    script = (
        f"{get} --post-data= 127.0.0.1:8080/rows/{COPY_ROW}; echo; "
        f"{get} 127.0.0.1:8080; echo; {get} pages; echo; {get} 127.0.0.1:8080/rows"
    )
    output = team.copy.holdfast("exec", "deployment/shop", "-c", "nginx", "--", "sh", "-ec", script)
    _, *pages, stored = output.splitlines()
    expected = [team.restored.release.page, f"edition {team.restored.edition}"]
    assert pages == expected, f"the copy serves {pages} instead of {expected}"
    for database, rows in json.loads(stored).items():
        has_rows(f"{database} of the copy", rows, team.restored.rows | {COPY_ROW})


def why_agrees(team: YearTeam, *, succeeding: bool) -> None:
    """Check that `why` of the URL, the Deployment and the namespace match the requests' outcome.

    A Deployment that was rolled back serves its users, but must be reported until it is corrected.
    """

    async def check(client: Client) -> None:
        url = await diagnosis.request_url(client, UrlRequest(url=f"http://{team.load.host}/"))
        assert url.summary.startswith("served") == succeeding, f"`why URL` says: {url}"
        kind, name = resource_args.parse_one(["deployment/shop"])
        shop = await diagnosis.request_diagnosis(client, kind, team.namespace, name)
        is_healthy = succeeding and name not in team.rolled_back
        assert bool(shop.troubles) != is_healthy, f"`why deployment/shop` says: {shop}"
        reply = await problems.request_problems(client, team.namespace)
        listed = {problem.object.name for problem in reply.problems}
        text = "\n".join(problems.format_problems(reply, team.namespace))
        if succeeding:
            assert listed == team.rolled_back, f"{team.rolled_back or 'nothing'} failed:\n{text}"
        else:
            assert listed - (team.rolled_back - {"shop"}), f"requests fail, but:\n{text}"

    team.call(check)


def outage_is_reported(team: YearTeam, since: float) -> None:
    """Wait until the shop's requests fail, and `why` says so."""

    def check() -> None:
        assert any(at >= since for at, _ in team.load.failures), "no request fails"
        why_agrees(team, succeeding=False)

    eventually(check)


def hears_only_of_itself(team: YearTeam) -> None:
    """Check that the team's alerts name no other team or copy, and that none is sent twice."""
    assert team.webhook.with_status("test"), "the team's receiver has never worked"
    others = "|".join({*TEAMS, team.copy.namespace} - {team.namespace})
    firing: dict[str, str] = {}
    # A leader that is killed may repeat a notification, but only with the same ID.
    for item in {item.id: item for item in team.webhook.received}.values():
        is_own = item.fields["namespace"] in ("", team.namespace)
        assert is_own and not re.search(rf"\b({others})\b", f"{item.title} {item.text}"), item
        if item.status == "firing":
            assert item.title not in firing.values(), f"it was still firing: {item}"
            firing[item.fields["alert"]] = item.title
        elif item.status == "resolved":
            assert firing.pop(item.fields["alert"], None), f"it never fired: {item}"


def fingerprint(team: YearTeam, *, with_pods: bool) -> dict[str, object]:
    """Return the identity and content of each object that the team created."""

    async def read(client: Client) -> dict[str, object]:
        found: dict[str, object] = {}
        for resource in DECLARED:
            for item in (await client.list(resource, team.namespace)).objects:
                if not item.metadata.ownerReferences and item.metadata.name != "kube-root-ca.crt":
                    fields = {field.name: value for field, value in item.ListFields()}
                    content = {key: fields[key] for key in fields.keys() - {"metadata", "status"}}
                    identity = (item.metadata.uid, item.metadata.deletionTimestamp.seconds)
                    found[f"{resource}/{item.metadata.name}"] = (identity, content)
        for pod in (await client.list("pods", team.namespace)).objects if with_pods else ():
            statuses = (*pod.status.initContainerStatuses, *pod.status.containerStatuses)
            found[f"pods/{pod.metadata.name}"] = [status.containerID for status in statuses]
        return found

    return team.admin.call(read)


def is_untouched(team: YearTeam, before: dict[str, object], *, with_pods: bool) -> None:
    """Check that the team's objects are those of an earlier `fingerprint`."""
    after = fingerprint(team, with_pods=with_pods)
    changed = sorted(name for name in before | after if before.get(name) != after.get(name))
    assert not changed, f"these objects of {team.namespace} changed: {changed}"
