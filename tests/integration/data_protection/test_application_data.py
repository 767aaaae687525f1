"""A team takes bad migrations back, and makes a staging copy, with a real PostgreSQL."""

import json
import re
import subprocess

import pytest
import yaml

from tests.machines.light import public_images
from tests.support.cluster import HOLDFAST, cluster, node_address
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

WAIT_S = 600
SERVER = "echo $$VERSION >/tmp/index.html; exec httpd -f -p 8000 -h /tmp"
DATABASE = {"PGHOST": "db", "PGUSER": "postgres", "PGPASSWORD": "test"}


def project(version, *statements):
    """Return a project whose release command commits each statement by itself."""
    shared = {"stop_grace_period": "1s", "restart": "always"}
    psql = ["psql", "-vON_ERROR_STOP=1", *(f"-c{statement}" for statement in statements)]
    web = {
        "image": "docker.io/library/postgres:18",  # It has psql, but is not the database's code.
        "command": ["sh", "-c", SERVER],
        "environment": DATABASE | {"VERSION": version},
        "volumes": ["uploads:/uploads:nocopy"],
        "depends_on": {"db": {"condition": "service_healthy"}},
        "deploy": {"update_config": {"monitor": "1s"}},
        "x-holdfast": {"hosts": ["shop.test"], "port": 8000, "issuer": "none"}
        | {"release": psql, "backup": True},
    }
    db = {
        "image": "postgres:18",
        "environment": {"POSTGRES_PASSWORD": "test"},
        "volumes": ["data:/var/lib/postgresql:nocopy"],
        "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "2s", "retries": 100},
    }
    task = {
        "image": "holdfast.internal/box:1",
        "command": "true",
        "x-holdfast": {"schedule": "@yearly"},
    }
    services = {"web": shared | web, "db": shared | db, "task": task}
    return {"name": "shop", "services": services, "volumes": {"data": None, "uploads": None}}


class Team:
    """A user with the role `edit`, in one of their namespaces."""

    def __init__(self, lab, folder, namespace):
        self.lab, self.folder = lab, folder
        lab.holdfast("user", "add", "ada", "-n", namespace, f"--file={folder / namespace}")
        self.argv = HOLDFAST, f"--kubeconfig={folder / namespace}"

    def attempt(self, *arguments):
        result = self.lab.attempt(*self.argv, *arguments, timeout_s=WAIT_S)
        with (self.folder / "commands.log").open("a") as log:
            log.write(f"$ {' '.join(arguments)}\n{result.stdout}{result.stderr}")
        assert "Traceback" not in result.stderr
        return result

    def run(self, *arguments, code=0):
        result = self.attempt(*arguments)
        assert result.returncode == code, result.stdout + result.stderr
        return result.stdout + result.stderr

    def get(self, name):
        return json.loads(self.lab.run(*self.argv, "get", name, "-ojson"))

    def names(self, kind):
        return [item["metadata"]["name"] for item in self.get(kind)["items"]]

    def deploy(self, version, *statements, code=0):
        (file := self.folder / "compose.yaml").write_text(
            yaml.safe_dump(project(version, *statements))
        )
        return self.run("deploy", "-f", str(file), code=code)

    def shell(self, script):
        return self.run("exec", "deployment/web", "--", "sh", "-c", script).split()

    def state(self):
        """Return the version, the rows and the uploads."""
        return self.shell("echo $VERSION; psql -Atc 'table notes'; ls /uploads")

    def reaches_api(self):
        """Return whether the application can connect to something outside its namespace."""
        address = self.lab.get("service", "kubernetes")["spec"]["clusterIP"]
        (code,) = self.shell(f"nc -w 5 {address} 443 </dev/null >/dev/null 2>&1; echo $?")
        assert code in ("0", "1"), "the probe itself has failed"
        return code == "0"

    def hosts(self):
        return [
            rule["host"]
            for each in self.get("ingresses")["items"]
            for rule in each["spec"]["rules"]
        ]


def test_bad_migrations_are_taken_back_and_a_copy_leaves_its_original_alone(tmp_path):
    with cluster() as lab, node_address(lab):
        lab.run(HOLDFAST, "up", "--detach", timeout_s=WAIT_S)
        image = str(public_images.archive("postgres:18"))
        lab.run(HOLDFAST, "image", "import", image, timeout_s=WAIT_S)
        (password := tmp_path / "password").write_text("correct horse")
        addition = (
            "repository",
            "add",
            "main",
            str(tmp_path / "main"),
            f"--password-file={password}",
        )
        lab.run(HOLDFAST, "backup", *addition, timeout_s=WAIT_S)
        shop, staging = Team(lab, tmp_path, "shop"), Team(lab, tmp_path, "staging")
        shop.run("image", "push", str(public_images.archive("busybox:1.37")), "box:1")

        assert "must first offer the repository" in shop.deploy("v1", "SELECT 1", code=1)
        assert not shop.names("deployments")
        for namespace in ("shop", "staging"):
            lab.holdfast("annotate", "namespace", namespace, "holdfast.dev/backup-repository=main")
        shop.deploy("v1", "CREATE TABLE notes AS SELECT 'first' AS text")
        shop.shell("touch /uploads/one")

        _take_back_a_failed_migration(shop)
        _take_back_a_release_although_the_command_is_killed(shop)
        _copy(shop, staging)


def _take_back_a_failed_migration(shop):
    assert "undo --restore-data" in shop.deploy("v2", "DELETE FROM notes", "SELECT 1/0", code=1)
    shop.shell("touch /uploads/two")
    assert shop.state() == ["v1", "one", "two"]
    asked = shop.run("app", "undo", "--restore-data", code=2)
    assert (
        "lose all that was written to shop-data in the" in asked
        and "not change shop-uploads" in asked
    )
    assert "has shop-data, shop-uploads" in shop.run(
        "app", "undo", "--restore-data", "--volume=x", code=1
    )
    shop.run("app", "undo", "--restore-data", "--yes")
    assert shop.state() == ["v1", "first", "one", "two"]
    assert "already been restored" in shop.run("app", "undo", "--restore-data", "--yes", code=1)


def _take_back_a_release_although_the_command_is_killed(shop):
    shop.deploy("v3", "UPDATE notes SET text = 'spoilt'")
    shop.shell("touch /uploads/three")
    undo = ("app", "undo", "--restore-data", "--volume=data", "--volume=shop-uploads", "--yes")
    command = [*shop.lab.home.entering, *shop.argv, *undo]
    uid = shop.get("pvc/shop-data")["metadata"]["uid"]
    with subprocess.Popen(command, env=shop.lab.environment) as client:

        def is_deleted():
            assert client.poll() is None
            return uid not in json.dumps(shop.get("pvc"))

        until(is_deleted, "the claim is deleted", WAIT_S)
        client.kill()
    assert "complete it: holdfast app undo --restore-data" in shop.run("app", "set", "A=1", code=1)
    saved = re.search(
        r"replaced is in the backup (\S+)\.", shop.run("app", "undo", "--restore-data")
    )[1]
    assert shop.state() == ["v1", "first", "one", "two"]
    assert not shop.get("cronjob/task")["spec"].get("suspend")

    shop.run("app", "undo", "3", "--restore-data", f"--backup={saved}", "--yes")
    assert shop.state() == ["v3", "spoilt", "one", "two"]


def _copy(shop, staging):
    shop.run("create", "configmap", "unrelated")
    assert "a host of the original" in shop.run(
        "app", "copy", "staging", "--host=shop.test", code=1
    )
    assert "you may not create" in shop.run("app", "copy", "default", code=1)
    assert "reaches only its namespace and DNS" in shop.run("app", "copy", "staging")
    assert shop.reaches_api() and not staging.reaches_api()
    assert staging.state() == shop.state() and not staging.hosts()
    assert "unrelated" not in staging.names("configmaps") and staging.names("storedimages")
    assert "no earlier release" in staging.run("app", "undo", code=1)
    assert "keeps its data" in shop.run("app", "copy", "staging", "--host=staging.test")

    assert "does not get the described hosts" in staging.deploy("v4", "DELETE FROM notes")
    assert staging.state() == ["v4", "one", "two"]
    advice = re.search("To restore it: holdfast (.*)", staging.run("app", "undo"))[1]
    staging.run(*advice.split(), "--yes")
    staging.run("app", "set", "VERSION=v5")
    assert staging.state() == ["v5", "spoilt", "one", "two"]
    assert (staging.hosts(), shop.hosts()) == (["staging.test"], ["shop.test"])
    assert staging.get("cronjob/task")["spec"]["suspend"]
    assert not staging.reaches_api()
    shop.run("app", "copy", "staging", "--allow-egress")
    until(staging.reaches_api, "the copy is open")
    assert shop.state() == ["v3", "spoilt", "one", "two"]
