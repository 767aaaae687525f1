"""Test the actions behind an application's page, as users with the roles `edit` and `view`."""

from __future__ import annotations

import json

import pytest
import yaml

from tests.control.dashboard.actions import act, rejected, stored

pytestmark = pytest.mark.timeout(240)

CODE = {"image": "shop:1", "environment": {"PASSWORD": "hunter2"}, "restart": "always"}
SERVICES = {
    "worker": CODE | {"deploy": {"update_config": {"monitor": "1s"}}},
    "task": CODE | {"command": "true", "restart": "no", "x-holdfast": {"schedule": "@yearly"}},
    "db": {"image": "postgres:17", "restart": "always", "volumes": ["data:/data:nocopy"]},
}


@pytest.fixture
async def editor(browser, page, cluster):
    """Return the socket of a user with the role `edit`."""
    account = {"kind": "ServiceAccount", "namespace": cluster.namespace, "name": "dev"}
    issued = await act(page, "add-user", **account, scope=cluster.namespace, role="edit")
    async with browser.page(issued["token"]) as instance:
        yield instance


@pytest.fixture
async def site(editor, cluster):
    target = {"resource": "sites", "namespace": cluster.namespace, "name": "web"}
    form = {"image": "shop:1", "port": 8080, "host": f"{cluster.namespace}.example"}
    await act(editor, "deploy", **target, **form, environment="PASSWORD=hunter2")
    return target


async def first(page, condition=lambda _: True, **request):
    """Return the first data of a stream that meets a condition."""
    number = await page.send(**request)
    data = await page.until(number, condition)
    await page.send(id=number, cancel=True)
    return data


async def listed(page, namespace, condition=lambda _: True, **request):
    call = {
        "method": "Overview/Applications",
        "request": {"namespace": namespace, "grouped": True, **request},
    }
    return (await first(page, lambda data: condition(data["applications"]), call=call))[
        "applications"
    ]


async def variables(page, target):
    """Return the name and the services of each row."""
    rows = (await first(page, action={"verb": "variables", **target}))["variables"]
    return [(row["name"], *row["services"]) for row in rows]


async def value(page, target, variable, service):
    action = {"verb": "variable", **target, "variable": variable, "service": service}
    return (await first(page, action=action))["value"]


async def succeeded(page, target, number):
    """Wait until a release has succeeded, and return the history."""

    def has_succeeded(data):
        return (number, "Succeeded") in [(row["number"], row["status"]) for row in data["releases"]]

    return await first(page, has_succeeded, action={"verb": "releases", **target})


async def test_a_project_is_changed_taken_back_and_removed(editor, cluster, run, tmp_path):
    namespace = cluster.namespace
    shop = {"resource": "projects", "namespace": namespace, "name": "shop"}
    project = {"name": "shop", "services": SERVICES, "volumes": {"data": None}}
    project["services"] = SERVICES | {
        "worker": SERVICES["worker"] | {"x-holdfast": {"release": "true"}}
    }
    (tmp_path / "compose.yaml").write_text(yaml.safe_dump(project))
    await run("deploy", "-f", str(tmp_path / "compose.yaml"))

    summary = await act(editor, "application", **shop)
    roles = {service["name"]: service["role"] for service in summary["services"]}
    assert roles == {"worker": "Worker", "task": "Scheduled task", "db": "Database"}
    assert [volume["services"] for volume in summary["volumes"]] == [["db"]]
    assert (await succeeded(editor, shop, 1))["previous"] is None

    assert await variables(editor, shop) == [("PASSWORD", "task", "worker")]
    for text in ("", "A='hunter2"):
        errors = await rejected(editor, "set-variables", **shop, environment=text)
        assert "hunter2" not in errors["environment"]
    assert (await act(editor, "set-variable", **shop, variable="A", value="$b #c"))["release"] == 2
    assert await value(editor, shop, "A", "task") == "$b #c"
    assert not (await act(editor, "set-variables", **shop, environment="A='$b #c'"))["isChanged"]
    history = await succeeded(editor, shop, 2)
    newest = history["releases"][0]
    assert (history["previous"], newest["description"], newest["isCurrent"]) == (1, "set A", True)
    assert newest["author"].endswith(":dev") and "hunter2" not in json.dumps(history)

    await act(editor, "unset-variable", **shop, variable="PASSWORD")
    assert await variables(editor, shop) == [("A", "task", "worker")]
    assert (await editor.error(action={"verb": "undo-release", **shop, "number": 9}))[0] == 404
    await act(editor, "undo-release", **shop, number=1, variables="Restore")
    assert await variables(editor, shop) == [("PASSWORD", "task", "worker")]

    assert (await act(editor, "run-task", **shop, service="task"))["job"].startswith("task-manual")
    assert (await editor.error(action={"verb": "run-task", **shop, "service": "db"}))[0] == 400
    name = (await act(editor, "run", **shop, command="a && b"))["job"]
    spec = (await stored(editor, "jobs.batch", namespace, name))["spec"]["template"]["spec"]
    assert spec["containers"][0]["args"] == ["/bin/sh", "-ec", "a && b"]
    [row] = await listed(editor, namespace, search="work")
    assert (row["object"]["kind"], row["object"]["name"]) == ("Compose project", "shop")
    [row] = await listed(editor, namespace, application="projects/shop")
    assert {service["object"]["name"] for service in row["services"]} == SERVICES.keys()

    assert "confirmation" in await rejected(editor, "remove-application", **shop, deleteData=True)
    [claim] = (await act(editor, "remove-application", **shop, confirmation="shop"))["kept"]
    await listed(
        editor,
        namespace,
        lambda rows: [row["object"]["summary"] for row in rows] == ["only volumes"],
    )
    assert (await act(editor, "application", **shop))["volumes"][0]["name"] == claim
    await act(editor, "remove-application", **shop, confirmation="shop", deleteData=True)
    await listed(editor, namespace, lambda rows: not rows)
    assert (await editor.error(action={"verb": "application", **shop}))[0] == 404


async def test_a_removed_site_without_a_volume_gets_its_variables_back(editor, site):
    await act(editor, "remove-application", **site, confirmation="web")
    form = {"image": "shop:2", "port": 8080, "host": f"{site['namespace']}.example"}
    await act(editor, "deploy", **site, **form)
    assert "PASSWORD" in (await stored(editor, "secrets", site["namespace"], "web-env"))["data"]


async def test_a_removed_site_is_listed_until_its_variables_are_deleted(editor, site):
    namespace = site["namespace"]
    await act(editor, "remove-application", **site, confirmation="web")
    await listed(
        editor,
        namespace,
        lambda rows: [row["object"]["summary"] for row in rows] == ["only variables"],
        search="web",
    )
    assert not (await act(editor, "application", **site))["services"]
    await act(editor, "remove-application", **site, confirmation="web", deleteData=True)
    await listed(editor, namespace, lambda rows: not rows)


async def test_an_undo_asks_about_a_password_that_has_changed(editor, cluster, run, tmp_path):
    shop = {"resource": "projects", "namespace": cluster.namespace, "name": "shop"}
    (tmp_path / "compose.yaml").write_text(
        yaml.safe_dump({"name": "shop", "services": {"worker": SERVICES["worker"]}})
    )
    await run("deploy", "-f", str(tmp_path / "compose.yaml"))
    await run("app", "set", "PASSWORD=rotated")
    await run("app", "set", "A=1")
    _, message = await editor.error(action={"verb": "undo-release", **shop, "number": 1})
    assert "PASSWORD" in message and "rotated" not in message
    await act(editor, "undo-release", **shop, number=1, variables="Keep")
    assert await variables(editor, shop) == [("A", "worker"), ("PASSWORD", "worker")]
    assert await value(editor, shop, "PASSWORD", "worker") == "rotated"


async def test_a_site_gets_another_port_and_keeps_the_rest(editor, site):
    assert (await rejected(editor, "edit-site", **site, image="", port=0)).keys() == {
        "image",
        "port",
    }
    assert "issuer" in await rejected(editor, "edit-site", **site, issuer="nobody")
    await act(editor, "edit-site", **site, port=81)
    history = await first(editor, action={"verb": "releases", **site})
    assert history["site"] == {"image": "shop:1", "port": "81", "issuer": ""}
    assert await value(editor, site, "PASSWORD", "web") == "hunter2"


async def test_hosts_are_added_and_removed(editor, page, site):
    main = f"{site['namespace']}.example"
    other = {"namespace": "default", "name": site["namespace"], "image": "a:1", "port": 80}
    await act(page, "deploy", **other, host=f"taken-{main}")
    for host, problem in ((f"taken-{main}", "belongs to"), ("a b", "DNS name"), ("", "DNS name")):
        assert problem in (await rejected(editor, "add-host", **site, host=host))["host"]
    await act(editor, "add-host", **site, host=f"WWW.{main}", redirect=True)
    await act(editor, "add-host", **site, host=f"new.{main}")
    assert not (await act(editor, "add-host", **site, host=f"new.{main}"))["isChanged"]
    await act(editor, "remove-host", **site, host=main)
    hosts = (await act(editor, "application", **site))["hosts"]
    assert {row["url"]: row["redirect"] for row in hosts} == {
        f"http://new.{main}": "",
        f"http://www.{main}": f"http://new.{main}",
    }
    _, message = await editor.error(action={"verb": "remove-host", **site, "host": f"new.{main}"})
    assert "only host" in message


async def test_a_one_off_pod_has_a_deadline_and_goes_with_its_application(editor, site):
    namespace = site["namespace"]
    assert "command" in await rejected(editor, "run", **site, command="echo 'a")
    name = (await act(editor, "run", **site))["job"]
    spec = (await stored(editor, "jobs.batch", namespace, name))["spec"]
    assert spec["activeDeadlineSeconds"] and spec["ttlSecondsAfterFinished"]
    [container] = spec["template"]["spec"]["containers"]
    assert container["tty"] and container["envFrom"][0]["secretRef"]["name"] == "web-env"
    summary = await act(editor, "application", **site)
    assert [(row["job"], row["command"]) for row in summary["runs"]] == [(name, "")]
    assert [(row["names"], row["role"]) for row in summary["services"]] == [(["web"], "Web")]
    await act(editor, "remove-application", **site, confirmation="web")
    target = {"resource": "jobs.batch", "namespace": namespace, "name": name}
    await first(editor, lambda data: data["object"] is None, object=target)


async def test_a_viewer_sees_the_application_but_nothing_from_its_secrets(browser, viewer, site):
    async with browser.page(await browser.sign_in(viewer)) as page:
        summary = await act(page, "application", **site)
        assert summary["hosts"] and "hunter2" not in json.dumps(summary)
        history = await first(page, action={"verb": "releases", **site})
        assert history["releases"][0]["number"] == 1 and "hunter2" not in json.dumps(history)
        [row] = await listed(page, site["namespace"])
        assert row["object"]["resource"] == "sites"
        fields = site | {"variable": "PASSWORD", "environment": "A=1", "confirmation": "web"}
        fields |= {"host": "a.example", "service": "web", "services": ["web"], "replicas": 2}
        for verb in (
            *("undo-release", "add-host", "remove-host", "remove-application"),
            *("variables", "variable", "set-variables", "set-variable", "unset-variable"),
            *("release-staged", "discard-staged", "run", "run-task", "edit-site"),
            *(
                "restart-services",
                "stop-services",
                "start-services",
                "scale-services",
                "maintenance",
            ),
        ):
            assert (await page.error(action={"verb": verb, **fields}))[0] == 403, verb
        for change, code in (
            ({"namespace": "default"}, 403),
            ({"name": "web,app"}, 400),
            ({"resource": "pods"}, 400),
            ({"name": "other"}, 404),
        ):
            assert (await page.error(action={"verb": "application", **site, **change}))[0] == code
