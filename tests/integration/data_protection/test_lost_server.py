"""A Compose project with PostgreSQL loses its server, and then a volume (I17).

Each recovery takes only the commands of the manual, and those that Holdfast prints.
"""

from __future__ import annotations

import base64
import contextlib
import json
import re
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.integration.guides.transcripts import PROGRAMS, ReaderShell, blocks, steps
from tests.machines.light import public_images
from tests.support.cluster import NODE_ADDRESS, cluster, node_address
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

WAIT_S = 600
ADA = "holdfast --kubeconfig ada.kubeconfig"
PAGE = "psql -Atc 'select count(*) from orders' >/tmp/index.html; exec httpd -f -p 8000 -h /tmp"
VISIT = f"curl -sS -m 10 --cacert ca.crt --resolve shop.test:443:{NODE_ADDRESS} https://shop.test/"
_STOPPING = {"restart": "always", "stop_grace_period": "1s"}
SERVICES = {
    "web": _STOPPING
    | {
        "image": "holdfast.internal/web:1",
        "command": ["sh", "-c", PAGE],
        "environment": {"PGHOST": "db", "PGUSER": "postgres", "PGPASSWORD": "test"},
        "depends_on": {"db": {"condition": "service_healthy"}},
        "deploy": {"update_config": {"monitor": "1s"}},
        "x-holdfast": {"hosts": ["shop.test"], "port": 8000, "issuer": "cluster-ca"}
        | {"release": ["psql", "-c", "create table if not exists orders (id int)"]},
    },
    "db": _STOPPING
    | {
        "image": "postgres:18",
        "environment": {"POSTGRES_PASSWORD": "test"},
        "volumes": ["data:/var/lib/postgresql"],
        "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "2s", "retries": 100},
    },
}
WORKER = _STOPPING | {"image": "holdfast.internal/worker:1", "command": "sleep 9999"}


class Server:
    """A cluster, and the shell of its administrator. `folder` outlives the server."""

    def __init__(self, shell: ReaderShell, folder: Path, data_dir: Path) -> None:
        self.run, self.attempt = shell.run, shell.attempt
        self.folder, self.data_dir = folder, data_dir

    def type(self, command: str) -> str:
        """Run a command in a terminal, and agree to its plan."""
        return self.run(f"script -qec {shlex.quote(command)} /dev/null <<<y")

    def from_manual(self, page: str, language: str, words: str) -> str:
        """Return the first code block of a guide that has some words."""
        found = blocks(f"guides/{page}.md", language, {"/mnt/backups": f"{self.folder}/backups"})
        return next(block for block in found if words in block)

    def deploy(self, services: dict[str, object]) -> None:
        project = {"name": "shop", "services": services, "volumes": {"data": None}}
        (self.folder / "compose.yaml").write_text(yaml.safe_dump(project))
        self.run(f"{ADA} deploy -f compose.yaml")

    def query(self, sql: str) -> str:
        self.run(f"holdfast rollout status deployment/db -n shop --timeout {WAIT_S}s")
        psql = f"psql -U postgres -Atc {shlex.quote(sql)}"
        return self.run(f"holdfast exec deployment/db -n shop -c db -- {psql}").strip()

    def get(self, arguments: str) -> dict:
        return json.loads(self.run(f"holdfast get {arguments} -o json"))


@contextlib.contextmanager
def server(folder: Path) -> Iterator[Server]:
    """Yield a new cluster, of which nothing is left afterwards."""
    with cluster() as lab, node_address(lab):
        environment = lab.environment | {"PATH": f"{PROGRAMS}:{lab.environment['PATH']}"}
        (folder / ".vars").unlink(missing_ok=True)
        new = Server(ReaderShell(lab.home.entering, folder, environment), folder, lab.data_dir)
        new.run("holdfast up --detach")
        # This stands for the public registry.
        new.run(f"holdfast image import {public_images.archive('postgres:18')}")
        yield new


def test_a_site_serves_its_newest_data_after_its_server_and_its_volume_are_lost(tmp_path: Path):
    with server(tmp_path) as old:
        _run_the_shop(old)
    with server(tmp_path) as new:
        _rehearse(new)
    with server(tmp_path) as new:
        _replace_the_server(new)
        _lose_the_volume(new)
        _restore_a_claim_whose_pod_is_stopped(new)


def _run_the_shop(old: Server) -> None:
    """Take a backup of the cluster, and a later one of the shop with more rows and a new image."""
    old.run("holdfast annotate namespace kube-system holdfast.dev/gateway-host-ports=80,443")
    old.run("holdfast user add ada -n shop")
    old.run(f"{ADA} image push {public_images.archive('postgres:18')} web:1")
    old.deploy(SERVICES)
    old.query("insert into orders values (1)")
    for step in steps(old.from_manual("backup", "console", "backup repository add")):
        assert "tools" not in old.run(step.command), "a volume of Holdfast's own is reported"
    offer = old.from_manual("users", "sh", "holdfast.dev/backup-repository").splitlines()
    old.run(offer[0])
    old.run(f"{ADA} image push {public_images.archive('busybox:1.37')} worker:1")
    old.deploy(SERVICES | {"worker": WORKER})
    old.query("insert into orders select generate_series(2, 500)")
    for line in reversed(offer[1:]):
        old.run(line.replace("holdfast", ADA, 1))
    old.run("holdfast drain node-1 --dry-run=server")
    root = old.get("secret/web-tls -n shop")["data"]["ca.crt"]
    (old.folder / "ca.crt").write_bytes(base64.b64decode(root))


def _rehearse(copy: Server) -> None:
    """A restore that does not say that the old cluster is gone leaves its repository alone."""

    def files() -> list[Path]:
        return sorted((copy.folder / "backups").rglob("*"))

    before = files()
    restore, why = copy.from_manual("restore", "sh", "--from").splitlines()
    assert "holdfast backup resume" in copy.type(restore.replace(" --as-replacement", ""))
    report = copy.attempt(why)[1]
    assert all(name in report for name in ("nightly", "team-shop", "holdfast backup resume")), (
        report
    )
    assert files() == before


def _replace_the_server(new: Server) -> None:
    restore, why = new.from_manual("restore", "sh", "--from").splitlines()
    assert re.search(r"From other backups:\s+shop: shop-", plan := new.type(restore)), plan
    until(lambda: new.attempt(VISIT)[1].strip() == "500", "the site has its data", WAIT_S, poll_s=1)
    new.run(f"holdfast rollout status deployment/worker -n shop --timeout {WAIT_S}s")
    assert not [s for s in new.get("backupschedules")["items"] if s["spec"].get("suspend")]
    until(lambda: "no problems found" in new.attempt(why)[1], "all is well", WAIT_S, poll_s=1)
    new.run("holdfast delete secret web-tls -n shop")  # A renewal has the old CA too.
    until(lambda: not new.attempt("holdfast get secret web-tls -n shop")[0], "a renewal", WAIT_S)
    renewed = base64.b64decode(new.get("secret/web-tls -n shop")["data"]["tls.crt"])
    (new.folder / "renewed.crt").write_bytes(renewed)
    new.run("openssl verify -CAfile ca.crt renewed.crt")
    new.run("rm ada.kubeconfig; holdfast user add ada -n shop")
    new.query("insert into orders values (501)")
    new.run(f"{ADA} backup create -n shop")


def _stop_the_database(site: Server) -> None:
    site.run(f"{ADA} scale deployment/db --replicas=0")
    site.run(f"{ADA} wait --for=delete pods -l compose.holdfast.dev/service=db --timeout {WAIT_S}s")


def _lose_the_volume(site: Server) -> None:
    def advice() -> list[str]:
        return re.findall(r"holdfast (restore .*)", site.attempt(f"{ADA} why deployment/db")[1])

    _stop_the_database(site)
    volume = site.get("pvc/shop-data -n shop")["spec"]["volumeName"]
    shutil.rmtree(site.data_dir / "nodes/node-1/volumes" / volume)
    site.run(f"{ADA} scale deployment/db --replicas=1")
    until(advice, "`why` leads to a backup", WAIT_S, poll_s=1)
    site.type(f"{ADA} {advice()[0]}")
    assert site.query("select count(*) from orders") == "501"


def _restore_a_claim_whose_pod_is_stopped(site: Server) -> None:
    site.query("delete from orders")
    code, output = site.attempt(f"{ADA} restore first -n shop --only pvc --yes")
    assert code == 1 and "--claim shop-data --replace-data" in output, output
    _stop_the_database(site)
    site.run(f"{ADA} delete pvc shop-data")
    site.type(f"{ADA} restore first -n shop")
    site.run(f"{ADA} scale deployment/db --replicas=1")
    assert site.query("select count(*) from orders") == "1"
