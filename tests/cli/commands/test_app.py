"""Test `deploy -f` and `holdfast app` as a user with the role `edit`, on hollow nodes.

Hollow nodes have no gateway, so a deploy with hosts ends with an Ingress that is not ready.
"""

from __future__ import annotations

import itertools
import json
import signal

import pytest
import yaml

from tests.cli.commands.editor import EDITOR
from tests.cli.commands.release_plans import changes_nothing, planned

pytestmark = pytest.mark.timeout(240)

_numbers = itertools.count()
WINDOW = {"update_config": {"monitor": "1s"}}


class Team:
    def __init__(self, cluster, files):
        self.cluster, self.files = cluster, files

    def attempt(self, *arguments, **options):
        return self.cluster.attempt("--as=dev", *arguments, **options)

    def run(self, *arguments, **options):
        return self.cluster.run("--as=dev", *arguments, **options)

    def refused(self, *arguments, **options):
        return self.cluster.refused("--as=dev", *arguments, **options)

    def write(self, services, **sections):
        project = {"name": "shop", "services": services, **sections}
        (self.files / "compose.yaml").write_text(yaml.safe_dump(project))

    def deploy(self, *flags):
        return self.attempt("deploy", "-f", "compose.yaml", *flags)

    def get(self, name):
        return json.loads(self.run("get", name, "-ojson"))

    def container(self, name):
        return self.get(name)["spec"]["template"]["spec"]["containers"][0]

    def pods(self):
        return set(self.run("get", "pods", "-oname").split())

    def releases(self):
        return [line.split()[1] for line in self.run("app", "releases").splitlines()[1:]]


@pytest.fixture
def team(shared_cluster, files):
    cluster = shared_cluster.inside(f"app-{next(_numbers)}")
    cluster.run("apply", "-f-", stdin=EDITOR)
    yield Team(cluster, files)
    cluster.run("delete", "namespace", cluster.namespace, "--wait=false")


def services(image="app:1", release="true"):
    code = {"image": image, "environment": {"PASSWORD": "secret"}, "restart": "always"}
    return {
        "worker": code
        | {"depends_on": ["db"], "deploy": WINDOW, "x-holdfast": {"release": release}},
        "task": code | {"command": "true", "restart": "no", "x-holdfast": {"schedule": "@yearly"}},
        "db": {"image": "db", "restart": "always", "volumes": ["data:/data:nocopy"]},
    }


def test_releases_an_undo_and_the_removal_of_a_project(team):
    team.write(services(), volumes={"data": None})
    first = team.deploy()
    assert first.code == 0, first.err
    assert "pods are gone" not in first.err
    assert all(text.startswith("new service") for text in planned(first.out).values())
    stages = "db: ready", "running the release command of worker", "worker: ready"
    assert tuple(line for line in first.err.splitlines() if line in stages) == stages
    assert "secret" not in team.cluster.run("get", "deployments,cronjobs", "-oyaml").replace(
        "secretRef", ""
    ).replace("secrets", "")
    again = team.deploy()
    assert again.code == 0 and changes_nothing(again.out)

    team.write(services("app:2", release="false"), volumes={"data": None})
    failed = team.deploy()
    assert (
        failed.code == 1 and "release 2 was rolled back: the release command failed" in failed.err
    )
    assert "the last state" not in failed.err
    assert team.container("deployment/worker")["image"] == "app:1"
    assert "release 2 was rolled back" in team.attempt("why", "application/shop").out

    team.write(services("app:2"), volumes={"data": None})
    assert team.deploy().code == 0
    assert "one of db, task, worker" in team.refused("app", "set", "A=1", "--service=web")
    team.run("app", "set", "--env-file=-", stdin='COLOR="dark\nred"\n')
    shown = team.run("app", "variables", "--service=worker", "--show-values")
    assert shown == 'COLOR="dark\\nred"\nPASSWORD=secret\n'
    assert "job.batch/task-manual-" in team.run("app", "run-task", "task")
    assert "the scheduled tasks are task" in team.refused("app", "run-task", "db")

    team.run("app", "undo", "1", "--variables=restore")
    assert team.container("deployment/worker")["image"] == "app:1"
    assert team.run("app", "variables", "--service=worker") == "PASSWORD\n"
    assert team.releases() == ["Succeeded", "Failed", "Succeeded", "Succeeded", "Succeeded"]
    assert team.run("app", "releases").splitlines()[-1].split()[3:] == [
        "dev",
        "<none>",
        "undo",
        "to",
        "1",
    ]
    assert "not among those that have served: 1, 3, 4, 5" in team.refused("app", "undo", "2")
    assert team.run("app", "list").splitlines()[1].split()[:3] == ["shop", "2/2", "5"]
    assert team.cluster.run("compose", "ps", "-q", "db")
    assert "a second db must not run" in team.refused("compose", "run", "db", code=2)

    kept = team.attempt("app", "remove")
    assert "these volumes were kept: shop-data" in kept.err and not team.pods()
    team.run("app", "remove", "--delete-data", "--yes")
    left = team.run("get", "all,pvc,secrets,configmaps,networkpolicies", "-oname")
    assert set(left.split()) <= {"configmap/kube-root-ca.crt", "persistentvolumeclaim/shop-data"}


def blocked(team):
    """Return a `deploy` whose release command runs until its Job is deleted."""
    team.write(services(release="sleep 9999"), volumes={"data": None})
    command = team.cluster.process("--as=dev", "deploy", "-f", "compose.yaml")
    assert any("running the release command" in line for line in command.stderr)
    return command


def queued(team, image):
    """Return a `deploy` that has said that it waits."""
    team.write(services(image), volumes={"data": None})
    command = team.cluster.process("deploy", "-f", "compose.yaml")
    assert "waiting for release 1 by dev\n" in command.stderr
    return command


def test_waiting_deploys_are_released_in_order_unless_they_are_interrupted(team):
    with blocked(team) as first, queued(team, "app:2") as second:
        with queued(team, "app:3") as third, queued(team, "app:4") as fourth:
            assert team.releases() == ["Releasing", "Queued", "Queued", "Queued"]
            fourth.send_signal(signal.SIGINT)
            assert "nothing was changed" in fourth.communicate()[1]
            advice = team.attempt("app", "releases").err.partition("To end both: holdfast ")[2]
            team.run(*advice.split())
            assert "release 3 has succeeded" in third.communicate()[1]
        assert "has succeeded" not in first.communicate()[1] and first.returncode == 1
        second.communicate()
    assert team.container("deployment/worker")["image"] == "app:3"
    assert len(team.releases()) == 3


def test_down_ends_the_releases_that_would_bring_the_project_back(team):
    with blocked(team) as first, queued(team, "app:2") as second:
        team.run("compose", "down")
        for command in (first, second):
            assert "was deleted before it finished" in command.communicate()[1]
    assert not team.run("get", "deployments,jobs,cronjobs", "-oname")


def test_an_undo_asks_about_a_rotated_password_and_is_never_taken_back_by_a_repetition(team):
    for version in "12":
        variables = {"PASSWORD": f"secret-{version}"}
        web = {"image": f"app:{version}", "environment": variables, "scale": 0, "deploy": WINDOW}
        team.write({"web": web})
        assert team.deploy().code == 0
    error = team.refused("app", "undo")
    assert "PASSWORD" in error and "--variables keep" in error and "secret-" not in error
    team.run("app", "undo", "--variables", "keep")
    assert team.run("app", "variables", "--show-values") == "PASSWORD=secret-2\n"
    assert "release 3 has already returned to release 1" in team.refused("app", "undo")
    assert team.container("deployment/web")["image"] == "app:1"
    team.run("app", "undo", "1", "--variables", "restore")
    assert team.run("app", "variables", "--show-values") == "PASSWORD=secret-1\n"
    assert "nothing needs to change" in team.attempt("app", "undo", "1").err


def test_the_role_view_lists_applications_and_releases_but_no_variable(team):
    team.write({"web": {"image": "app", "environment": {"KEY": "hidden"}, "scale": 0}})
    assert team.deploy().code == 0
    team.cluster.run("create", "rolebinding", "intern", "--clusterrole=view", "--user=intern")
    assert team.cluster.run("--as=intern", "app", "list").splitlines()[1].startswith("shop ")
    assert " dev " in team.cluster.run("--as=intern", "app", "releases")
    assert team.cluster.run("--as=intern", "compose", "ps").startswith("NAME")
    assert "secrets" in team.cluster.refused("--as=intern", "app", "variables", "--show-values")


def test_a_site_mounts_its_kept_volume_again(team):
    site = "deploy", "--name=web", "--image=web:1", "--timeout=1ms"
    team.attempt(*site, f"--host={team.cluster.namespace}.test", "--volume=/media")
    team.run("delete", "deployment/web")
    assert "web-media" in team.attempt("app", "remove").err
    kept = team.get("pvc/web-media")
    assert "volume" not in planned(team.attempt(*site).out)["web"]
    assert team.get("pvc/web-media")["metadata"]["uid"] == kept["metadata"]["uid"]
    assert team.container("deployment/web")["volumeMounts"][0]["mountPath"] == "/media"


def test_a_task_runs_once_at_a_time(team):
    task = {"image": "app", "command": "sleep 9999", "x-holdfast": {"schedule": "@yearly"}}
    team.write({"task": task})
    assert team.deploy().code == 0
    assert " created" in team.attempt("app", "run-task", "task", "--timeout=1ms").out
    assert "task is already running, in job/task-manual-" in team.refused("app", "run-task", "task")


def test_converted_objects_are_taken_over_with_their_edits(team):
    described = {"web": {"image": "app:1", "environment": {"A": "1", "B": "1"}, "expose": [80]}}
    team.write(described)
    namespace = f"--namespace={team.cluster.namespace}"
    team.run("apply", "--wait", "-f-", stdin=team.run("compose", "convert", namespace))
    team.run("set", "env", "deployment/web", "B=2")
    team.run("rollout", "status", "deployment/web")
    team.run("compose", "up", "--wait", namespace)
    revisions = team.run("get", "replicasets", "-oname")
    assert team.deploy().code == 0
    assert team.run("get", "replicasets", "-oname") == revisions

    described["web"] |= {"image": "app:2", "deploy": WINDOW}
    team.write(described)
    assert "sets B itself" in team.deploy().err
    container = team.container("deployment/web")
    assert container["env"] == [{"name": "B", "value": "2"}]
    assert container["envFrom"] == [{"secretRef": {"name": "web-env"}}]
    revisions = team.run("get", "replicasets", "-oname")
    team.run("compose", "up", "--wait")
    assert team.run("get", "replicasets", "-oname") == revisions


def test_hosts_that_were_added_outlive_a_deploy(team):
    web = {"image": "app:1", "ports": ["80:8000"], "deploy": WINDOW}
    team.write({"web": web | {"x-holdfast": {"hosts": ["a.test"], "issuer": "cluster-ca"}}})
    assert "release 1 has succeeded" in team.deploy("--timeout=8s").err
    assert team.container("deployment/web")["ports"] == [
        {"name": "http", "containerPort": 8000, "protocol": "TCP"}
    ]
    team.run("app", "host", "add", "b.test")
    team.run("app", "host", "add", "www.a.test", "--redirect")
    assert "nothing needs to change" in team.deploy("--dry-run=server").err
    team.run("app", "host", "remove", "a.test")
    assert [line.split() for line in team.run("app", "host", "list").splitlines()[1:]] == [
        ["b.test", "<none>"],
        ["www.a.test", "https://b.test"],
    ]
    assert team.get("ingress/web")["spec"]["tls"][0]["hosts"] == ["b.test"]
    assert "the only host" in team.refused("app", "host", "remove", "b.test")
    assert "not a lowercase DNS name" in team.refused("app", "host", "add", "B C")


def test_a_claim_that_replaced_a_bind_mount_stays(team):
    team.write({"app": {"image": "app", "restart": "always", "volumes": ["./storage:/storage"]}})
    up = "compose", "up", "-d", f"--namespace={team.cluster.namespace}"
    team.run(*up)
    (team.files / "storage").mkdir()
    (team.files / "storage/logo").touch()
    assert "`./storage:/storage:rw` to keep the volume" in team.attempt(*up).err
    team.write({"app": {"image": "app", "restart": "always", "volumes": ["./storage:/storage:rw"]}})
    again = team.attempt(*up)
    assert planned(again.out) == {"app": ""} and "are not deployed" in again.err
    assert "--allow-detach" in team.attempt(*up, "--bind-mounts=host").err


def test_a_forbidden_pod_is_refused_before_the_build(team):
    label = "pod-security.kubernetes.io/enforce=baseline"
    team.cluster.run("label", "namespace", team.cluster.namespace, label)
    team.write({"web": {"build": ".", "ports": ["80:80"]}})
    error = team.refused("deploy", "-f", "compose.yaml")
    assert error.startswith("services.web.ports: 80:80 would take a port of the gateway")


def test_a_file_that_needs_its_override_says_how_to_add_that(team):
    team.write({"web": {"image": "app:1", "secrets": ["key"]}})
    (team.files / "compose.override.yaml").write_text("secrets: {key: {environment: KEY}}")
    for flags in ((), ("-f", "compose.yaml")):
        assert team.refused("deploy", *flags).endswith("`-f compose.yaml -f compose.override.yaml`")


def test_a_host_beside_a_dockerfile_is_for_the_project_once_that_has_one(team):
    team.write({"web": {"image": "app:1", "ports": ["8080:80"]}})
    (team.files / "Dockerfile").touch()
    again = "deploy", "--host=a.test", "--dry-run=server", "--no-build"
    assert "To deploy compose.yaml, add `-f compose.yaml`" in team.attempt(*again).err
    team.deploy("--host=a.test", "--issuer=none", "--detach").require_success()
    team.cluster.eventually("a.test", "get", "ingresses")
    assert "a.test goes to port 80 of the service web" in team.attempt(*again).err


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("deploy", "-f", "compose.yaml", "--replicas=1"), "--replicas is for a folder"),
        (("deploy", "--image=a", "--volume=media"), '--volume: "media" is not a path'),
        (("deploy", "--image=a"), "the first deploy needs --host"),
        (("app", "releases"), "has no application"),
    ],
)
def test_wrong_input_gets_one_sentence(team, arguments, message):
    result = team.attempt(*arguments)
    assert result.code and message in result.err


def test_a_deploy_calls_no_stopped_service_ready_and_removes_none_unasked(team):
    web = {"image": "app:1", "restart": "always", "deploy": WINDOW}
    team.write({"web": web, "mailer": web})
    assert team.deploy().code == 0
    team.run("app", "stop", "web")
    team.write({"web": web | {"image": "app:2"}})
    assert "this would remove mailer" in team.deploy().err
    result = team.deploy("--remove-orphans")
    assert result.code == 0 and "web: stopped" in result.err and "web: ready" not in result.err
