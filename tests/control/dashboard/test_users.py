"""Test that the dashboard's users inherit no roles and cannot become root, as those of the CLI."""

from __future__ import annotations

import pytest

HOST_POD = """
apiVersion: v1
kind: Pod
metadata: {name: agent}
spec: {containers: [{name: a, image: a}], volumes: [{name: a, hostPath: {path: /}}]}
"""


async def act(page, verb, **fields):
    return [None, *await page.results(action={"verb": verb, **fields})][-1]


async def roles(page, name):
    rows = (await act(page, "users", search=name))["subjects"]
    return [grant["role"] for row in rows if row["name"] == name for grant in row["grants"]]


@pytest.fixture
def user(cluster):
    name = cluster.namespace
    return {"kind": "ServiceAccount", "namespace": "kube-system", "name": name, "scope": name}


async def test_revoking_a_user_removes_their_roles(page, user, run):
    await act(page, "add-user", **user, role="view")
    await act(page, "grant-role", **user | {"scope": ""}, role="cluster-admin")
    assert f"view in {user['scope']}" in await run("user", "list")
    assert "cluster-admin in all" in (await act(page, "revoke", **user))["removedRoles"]
    assert await roles(page, user["name"]) == []


async def test_a_new_user_inherits_nothing_from_a_deleted_account(page, user, run):
    await act(page, "add-user", **user | {"scope": ""}, role="cluster-admin")
    await run("delete", "serviceaccount", user["name"], "-n", "kube-system")
    [change] = (await act(page, "add-user", **user, role="view"))["changes"]
    assert change.endswith("were removed: cluster-admin in all namespaces")
    assert await roles(page, user["name"]) == ["view"]


async def test_a_teams_administrator_cannot_take_a_name_with_other_roles(page, browser, user):
    own = user | {"namespace": user["scope"], "name": "heir"}
    token = (await act(page, "add-user", **user, role="admin"))["token"]
    await act(page, "grant-role", **own | {"scope": ""}, role="view")
    async with browser.page(token) as team:
        _, message = await team.error(action={"verb": "add-user", **own, "role": "view"})
        assert "has roles outside the namespace" in message
        await act(team, "add-user", **own | {"name": "other"}, role="edit")
        await act(team, "revoke", **own | {"name": "other"})
        assert await roles(page, "other") == []


async def test_the_command_line_finds_a_teams_user_without_roles(page, user, run):
    user, name = user | {"namespace": user["scope"], "name": "ada"}, f"{user['scope']}:ada"
    await act(page, "add-user", **user, role="view")
    await run("delete", "rolebindings", "--all")
    assert [name, "<none>"] in map(str.split, (await run("user", "list")).splitlines())
    await run("user", "remove", name)
    assert name not in await run("user", "list")


@pytest.mark.parametrize(("keep", "left"), [(False, []), (True, ["view"])])
async def test_a_certificates_user_keeps_roles_only_on_request(page, user, keep, left):
    user |= {"kind": "User", "name": f"{user['name']}-certified"}
    await act(page, "grant-role", **user, role="view")
    await act(page, "revoke", **user, keepRoles=keep)
    assert await roles(page, user["name"]) == left


@pytest.mark.parametrize("verb", ["add-user", "grant-role"])
async def test_a_role_that_runs_pods_needs_the_level_baseline(page, user, run, verb):
    await run("create", "-f", "-", stdin=HOST_POD)
    _, message = await page.error(action={"verb": verb, **user, "role": "edit"})
    assert message.startswith("scope") and "pod/agent (hostPath volumes)" in message
    await run("delete", "pod/agent")
    level, policy = (await act(page, verb, **user, role="edit"))["changes"]
    assert "baseline" in level and "keeps the pods of other namespaces out" in policy
