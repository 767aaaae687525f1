"""Test Compose's everyday commands on hollow nodes, as a user with the role `edit`."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from click.shell_completion import BashComplete

from holdfast.applications.commands.compose.compose import ALTERNATIVES, SUBCOMMANDS
from holdfast.cli.main import cli
from tests.cli.commands.editor import EDITOR
from tests.support import waiting
from tests.support.hollow_cluster import HollowCluster

PROJECT = """
name: shop
services:
  web:
    image: web
    depends_on: [db]
    cap_drop: [CHOWN]
    volumes: ["./motd:/etc/motd:ro"]
  db: {image: db, ports: ["7411:5432"], volumes: ["data:/data:nocopy"]}
  tool: {image: tool, profiles: [tools]}
volumes: {data: }
"""
DOCKERS_COMMANDS = """
attach bridge build commit config cp create down events exec export images kill logs ls pause port
ps publish pull push restart rm run scale start stats stop top unpause up version volumes wait watch
"""
REFERENCE = Path(__file__).parents[3] / "docs/reference/compose-commands.md"


@dataclass(frozen=True)
class Shop:
    """The project in the working directory, in a namespace of its own."""

    cluster: HollowCluster

    def words(self, line: str) -> list[str]:
        return ["compose", "--as=dev", "-n", self.cluster.namespace, *line.split()]

    def out(self, line: str) -> str:
        return self.cluster.run(*self.words(line)).strip()

    def progress(self, line: str) -> list[str]:
        """Return what a command says of containers, such as "web-1 Started"."""
        result = self.cluster.attempt(*self.words(line))
        result.require_success()
        prefix = " Container shop-"
        return [each.removeprefix(prefix) for each in result.err.splitlines() if prefix in each]

    def refused(self, line: str, code: int = 1) -> str:
        return self.cluster.refused(*self.words(line), code=code)

    def completions(self, line: str, incomplete: str) -> list[str]:
        words = ["compose", f"--kubeconfig={self.cluster.kubeconfig}", *line.split()]
        found = BashComplete(cli, {}, "holdfast", "").get_completions(words, incomplete)
        return [each.value for each in found]

    def states(self) -> dict[str, str]:
        rows = map(json.loads, self.out("ps -a --format=json").splitlines())
        return {row["Name"].removeprefix("shop-"): row["State"] for row in rows}


@pytest.fixture
def shop(
    local_cluster: HollowCluster, files: Path, request: pytest.FixtureRequest
) -> Iterator[Shop]:
    (files / "compose.yaml").write_text(PROJECT)
    (files / "motd").write_text("hello")
    name = "-".join(request.node.name.split("_")[1:5])
    cluster = local_cluster.inside(f"compose-{name}")
    cluster.run("apply", "-f", "-", stdin=EDITOR)
    yield Shop(cluster)
    cluster.run("delete", "namespace", cluster.namespace, "--wait=false")


def test_each_of_dockers_commands_exists_or_has_an_alternative() -> None:
    dockers, reference = set(DOCKERS_COMMANDS.split()), REFERENCE.read_text()
    assert len(dockers) == 35
    assert not SUBCOMMANDS.keys() & ALTERNATIVES.keys()
    assert {*SUBCOMMANDS, *ALTERNATIVES} == dockers | {"alpha", "convert"}
    assert not {name for name in dockers if f"`{name}`" not in reference}


def test_a_project_without_containers(shop: Shop) -> None:
    for line in ("stop", "restart", "kill", "rm -f", "top", "volumes -q", "ls -q", "-p x stop"):
        assert shop.out(line) == ""
    for line, message in {
        "start": 'project "shop" has no container to start',
        "exec web true": 'service "web" is not running',
        "port db 5432": 'service "db" is not running',
        "wait web": 'no containers for project "shop"',
        "stop wev": "no such service: wev",
        "run wev": "no such service: wev",
        "scale wev=2": "no such service: wev",
        "-p x kill web": "no such service: web",
        "pause": "use `holdfast compose stop`",
    }.items():
        assert message in shop.refused(line)
    for line, message in {
        "kill -s LOUD": "not a signal",
        "cp a b": "one of the two must be in a service",
        "--dry-run stop": "has no --dry-run",
        "run -P -p 80:80 web": "incompatible",
        "stats --format={{.Size}}": "there is no field Size",
    }.items():
        assert message in shop.refused(line, code=2)
    elsewhere = shop.cluster.refused("compose", "--as=dev", "stop")
    assert elsewhere.endswith(f"add -n {shop.cluster.namespace}")


@pytest.mark.timeout(180)
def test_from_create_to_rm(shop: Shop) -> None:
    shop.out("create")
    assert shop.states() == {"db-1": "created", "web-1": "created"}
    assert shop.completions("", "sta") == ["start", "stats"]
    assert shop.completions("stop", "") == ["db", "web"]
    assert shop.completions("scale", "w") == ["web="]
    assert shop.completions("cp", "d") == ["db:"]
    assert shop.progress("start web") == [
        *("db-1 Starting", "db-1 Started", "web-1 Starting", "web-1 Started")
    ]
    assert shop.progress("start") == []
    assert shop.out("port db 5432") == "0.0.0.0:7411"
    assert "for container shop-db-1: 5432/tcp" in shop.refused("port --protocol=udp db 5432")
    assert shop.out("volumes --format={{.Name}} db") == "shop-data"
    assert shop.out("ls --format={{.Name}}:{{.Status}}") == "shop:running(2)"
    assert '"action":"start"' in shop.out("events --json --since=1h --until=0s db")

    assert "web-2 Started" in shop.progress("scale --no-deps web=2")
    assert "is not running container #3" in shop.refused("exec --index=3 web true")
    assert shop.out("rm -f") == ""
    assert shop.progress("-p shop kill web")[-2:] == ["web-1 Killed", "web-2 Killed"]
    assert shop.progress("stop")[-2:] == ["db-1 Stopping", "db-1 Stopped"]
    assert shop.states() == dict.fromkeys(("db-1", "web-1", "web-2"), "exited")
    restarted = shop.cluster.attempt(*shop.words("restart web"))
    assert "web has a copy of ./motd" in restarted.err

    assert "add --force" in shop.refused("rm", code=2)
    assert shop.out("rm -sfv") == "Going to remove shop-db-1, shop-web-1, shop-web-2"
    assert shop.states() == {}
    assert shop.out("volumes -q") == "shop-data"


@pytest.mark.timeout(180)
def test_run_starts_only_the_dependencies(shop: Shop) -> None:
    assert shop.out("-p shop run -d --name=a --cap-add=chown -e K=hush -v new:/n web") == "a"
    assert shop.states() == {"db-1": "running", "a": "running"}
    pod = shop.cluster.get("pod/a")
    assert pod["spec"]["containers"][0]["securityContext"]["capabilities"] == {"add": ["CHOWN"]}
    assert "hush" not in json.dumps(pod)
    assert shop.cluster.get("pvc/new")["status"]["phase"] == "Bound"
    assert 'the name "a" is already in use' in shop.refused("run --name=a web")
    assert 'service "web" has no container to start' in shop.refused("start web")

    assert "free ports" in shop.refused("run -P db backup")
    assert not shop.cluster.items("pods", "-l", "compose.holdfast.dev/service=db-run")

    shop.out("run -d --rm tool")
    generation = shop.cluster.get("deployment/tool")["metadata"]["generation"]
    assert "tool" not in shop.out("create db")
    assert shop.cluster.get("deployment/tool")["metadata"]["generation"] == generation
    shop.out("down")
    assert not shop.cluster.items("deployments")


def test_restart_replaces_pods_whose_node_runs_no_operation(shop: Shop) -> None:
    shop.out("up -d db")
    names = {pod["metadata"]["name"] for pod in shop.cluster.items("pods")}
    assert shop.progress("restart -t 1 db") == ["db-1 Restarting", "db-1 Started"]
    # The old pod stays until the new one has its files.
    waiting.until(
        lambda: names.isdisjoint(pod["metadata"]["name"] for pod in shop.cluster.items("pods")),
        "the old pod is deleted",
    )


def test_stopped_dependents_restart_with_a_service(shop: Shop, files: Path) -> None:
    follows = "depends_on: {db: {condition: service_started, restart: true}}"
    (files / "compose.yaml").write_text(PROJECT.replace("depends_on: [db]", follows))
    shop.out("up -d")
    shop.out("stop -t0 web")
    shop.out("restart -t0 db")
    assert shop.states() == {"db-1": "running", "web-1": "running"}


@pytest.mark.timeout(180)
def test_up_recreates_and_scales_only_what_it_is_told_to(shop: Shop, files: Path) -> None:
    assert "new service" in shop.out("--dry-run up")
    assert "db-1 Created" in shop.progress("up -d --no-start")
    assert shop.states() == {"db-1": "created", "web-1": "created"}
    shop.out("up -d")
    assert shop.progress("up -d --force-recreate -t0 web") == [
        "db-1 Running",
        "web-1 Recreated",
        "web-1 Started",
    ]
    (files / "compose.yaml").write_text(PROJECT.replace("image: web", "image: newer"))
    assert "web-2 Started" in shop.progress("up -d --no-recreate --scale web=2")
    assert shop.out("ps --format={{.Name}}={{.Image}} web").split() == [
        "shop-web-1=web",
        "shop-web-2=web",
    ]
    assert "has no container #3" in shop.refused("logs -n 5 --index=3 web")
    assert "web-2 Removed" in shop.progress("up -d --scale web=1")
    assert shop.states() == {"db-1": "running", "web-1": "running"}
    assert "tool is not among the services" in shop.refused("up --exit-code-from=tool", code=2)


@pytest.mark.timeout(180)
def test_a_name_in_the_environment_needs_no_file(
    shop: Shop, files: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop.out("up -d db")
    (files / "compose.yaml").unlink()
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", "shop")
    assert shop.out("ps --services") == "db"
    assert " Image db Removed\n" in shop.cluster.attempt(*shop.words("down -t 0 --rmi all")).err
