"""Test the actions behind the dashboard's forms: deploying, users, certificates and login links."""

from __future__ import annotations

import asyncio
import json

import pytest

from tests.control.dashboard.actions import act, rejected, stored
from tests.support.alert_sinks import WebhookSink


@pytest.fixture
def form(cluster):
    namespace = cluster.namespace
    return {
        "namespace": namespace,
        "name": "web",
        "image": "shop:1",
        "port": 8080,
        "host": f"{namespace}.example",
        "issuer": "cluster-ca",
    }


async def test_the_form_creates_what_the_command_line_would(page, form, run, tmp_path):
    text = "\ufeffA=b=c\r\n\r\n# note\r\nEMPTY=\r\nexport KEY='two\nlines'\nOWN=${PATH:-}\n"
    errors = await rejected(page, "deploy", **form, environment="OWN=pa$word")
    assert errors["environment"].startswith("the value of OWN names a variable that is not set")
    reply = await act(page, "deploy", **form, environment=text)
    assert (reply["release"], reply["warnings"]) == (1, [])
    shown = await run("app", "variables", "--show-values")
    assert shown == 'A=b=c\nEMPTY=\nKEY="two\\nlines"\nOWN=\nPORT=8080\n'
    (tmp_path / "env").write_text(shown.removesuffix("PORT=8080\n"))
    flags = [f"--{key}={form[key]}" for key in ("name", "image", "port", "host", "issuer")]
    report = await run("deploy", *flags, f"--env-file={tmp_path / 'env'}", "--dry-run", "-ojson")
    assert json.loads(report)["status"] == "Unchanged"
    assert "already exists" in (await rejected(page, "deploy", **form | {"image": "b"}))["name"]
    assert f"https://{form['host']}/" in (await act(page, "directions", **form))["text"]
    [row] = (await act(page, "certificates", **form))["certificates"]
    assert (row["hosts"], row["issuer"], row["problems"]) == ([form["host"]], "cluster-ca", [])
    for change, text in (
        ({"name": "twin"}, "already serves"),
        ({"namespace": "default"}, "belongs"),
    ):
        assert text in (await rejected(page, "deploy", **form | change))["host"]


async def test_the_form_sets_the_variables_of_a_removed_site_and_keeps_the_others(page, form, run):
    site = {"resource": "sites", "namespace": form["namespace"], "name": "web"}
    await act(page, "deploy", **form, environment="API_KEY=one\nOTHER=1")
    await act(page, "set-variable", **site, variable="API_KEY", value="two")
    await act(page, "remove-application", **site, confirmation="web")
    await act(page, "deploy", **form, environment="API_KEY=three\nNEW=1")
    shown = await run("app", "variables", "--show-values")
    assert shown == "API_KEY=three\nNEW=1\nOTHER=1\nPORT=8080\n"


async def test_a_rejected_form_names_its_fields_and_creates_nothing(page, form, run):
    wrong = {
        "name": "A b",
        "image": "",
        "port": None,
        "replicas": -1,
        "host": "https://a.example",
        "environment": "A='secret",
    }
    growing = {"environment": "A=12345678\n" + "A=$A$A\n" * 16}
    for change in (wrong, growing, {"issuer": "nobody"}, {"namespace": "nowhere"}):
        assert (await rejected(page, "deploy", **form | change)).keys() == change.keys()
    await run("create", "service", "clusterip", "web", "--tcp=80")
    assert "already exists" in (await rejected(page, "deploy", **form))["name"]
    assert await stored(page, "deployments.apps", form["namespace"], "web") is None
    assert not await run("get", "applications,applicationreleases", "-oname")


async def test_a_user_is_added_gets_roles_and_is_revoked(cluster, page, browser, form):
    scope = form["namespace"]
    ada = {"kind": "ServiceAccount", "namespace": scope, "name": "ada", "scope": scope}
    issued = await act(page, "add-user", **ada, role="view")
    token, file = issued["token"], cluster.kubeconfig.with_name("ada.kubeconfig")
    file.write_text(issued["kubeconfig"])
    assert ":ada" in await asyncio.to_thread(cluster.run, "auth", "whoami", f"--kubeconfig={file}")
    assert "name" in await rejected(page, "add-user", **ada, role="edit")
    assert "role" in await rejected(page, "grant-role", **ada, role="nothing")
    async with browser.page(token) as own:
        for action in (
            {"verb": "deploy", **form},
            {"verb": "users", **ada},
            {"verb": "certificates"},
        ):
            assert (await own.error(action=action))[0] == 403
        await act(page, "grant-role", **ada, role="admin")
        [row] = (await act(own, "users", namespace=scope))["subjects"]
        assert [grant["role"] for grant in row["grants"]] == ["admin", "view"]
        escalation = {**ada, "verb": "add-user", "name": "root", "role": "cluster-admin"}
        for action in (escalation, {"verb": "revoke", "kind": "User", "name": "bob"}):
            assert (await own.error(action=action))[0] == 403
        assert await stored(page, "serviceaccounts", scope, "root") is None
        assert "name" in await rejected(own, "revoke", **ada)
    await act(page, "remove-role", **ada, binding=row["grants"][0]["binding"])
    await act(page, "revoke", **ada)
    assert not (await act(page, "users", namespace=scope, search="ada"))["subjects"]
    await act(page, "add-user", **ada, role="view")
    assert await browser.user(token) == 401


async def test_removing_a_role_keeps_the_other_subjects(page, cluster):
    scope = cluster.namespace
    binding = {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "RoleBinding",
        "metadata": {"name": "team"},
        "roleRef": {"kind": "ClusterRole", "name": "edit"},
        "subjects": [{"kind": kind, "name": "ops"} for kind in ("User", "Group")],
    }
    await page.results(edit={"yaml": json.dumps(binding), "namespace": scope, "apply": True})
    await act(page, "remove-role", kind="User", name="ops", scope=scope, binding="team")
    [row] = (await act(page, "users", namespace=scope, search="ops"))["subjects"]
    assert row["kind"] == "Group"


async def test_a_phone_signs_in_with_a_link_from_the_page(page, browser):
    assert "url" in await rejected(page, "login-link", url="http://cluster.example")
    reply = await act(page, "login-link", url="https://cluster.example/dashboard/")
    code = reply["link"].removeprefix("https://cluster.example/dashboard/#/login?code=")
    _, login = await browser.post("login", code=code)
    assert await browser.user(login["token"]) == page.hello["user"]


async def test_receivers_and_silences(page):
    assert "url" in await rejected(page, "add-receiver", url="nonsense")
    with WebhookSink("127.0.0.1") as hook:
        added = await act(page, "add-receiver", url=hook.url)
        await act(page, "silence", object={"resource": "nodes", "name": "node-0"}, hours=8)
        listed = await act(page, "alerts")
        await act(page, "remove-receiver", **added)
    assert [item["metadata"]["name"] for item in listed["receivers"]] == [added["name"]]
    assert [item["spec"]["name"] for item in listed["silences"]] == ["node-0"]
    assert hook.url not in json.dumps(listed)


async def test_windows_and_a_step_of_another_upgrade(page):
    window = {"name": "default", "spec.start": "03:00", "spec.durationMinutes": 60}
    assert "spec.timeZone" in await rejected(page, "save-window", **window | {"spec.timeZone": "x"})
    window |= {"spec.timeZone": "UTC"}
    shown = [None]
    for days in ("Sat Sun", ""):
        await act(page, "save-window", **window | {"spec.days": days, "shown": shown[-1]})
        [row] = (await act(page, "windows"))["items"]
        assert row["spec"].get("days", []) == days.split()
        shown.append(row["spec"])
    for outdated in shown[:2]:
        assert (await page.error(action=window | {"verb": "save-window", "shown": outdated}))[
            0
        ] == 409
    assert not (await act(page, "machines"))["hasMore"]
    finish = {"verb": "upgrade-step", "name": "upgrade-1", "step": "Finish"}
    assert (await page.error(action=finish))[0] == 409


async def test_a_viewer_gets_nothing_that_is_the_administrators(browser, viewer):
    async with browser.page(await browser.sign_in(viewer)) as page:
        for verb in ("alerts", "silence", "machines", "windows", "upgrade", "rotate"):
            assert (await page.error(action={"verb": verb, "key": "ca"}))[0] == 403, verb
        assert (await page.error(call={"method": "Rotation/ListCredentials"}))[0] == 403
        assert (await act(page, "alerts", namespace=viewer.namespace))["alerts"] == []
