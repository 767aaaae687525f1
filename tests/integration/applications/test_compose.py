"""Run the projects of tests/applications/compose/projects/ on real containers.

No registry is reachable, so the images are stand-ins that contain Debian's nginx, PostgreSQL, Redis
and Python. Each build copies a Flask program onto the Python image.
"""

from __future__ import annotations

import json
import shutil
import signal
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from holdfast.runtime.images.archive import LayerEntry
from tests.applications.compose import corpus
from tests.machines.light import public_images
from tests.machines.light.public_images import RECIPES, Recipe
from tests.support.busybox import static_busybox
from tests.support.cluster import HOLDFAST, Cluster, cluster, node_address
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

COMMAND_S = 600.0
NGINX_CONF = b"""user nginx; daemon off; pid /run/nginx.pid; error_log /dev/stderr; events {}
http { access_log /dev/stdout; include /etc/nginx/conf.d/*.conf; }
"""
START_POSTGRES = b"""#!/bin/sh
set -eu
if [ "$(id -u)" = 0 ]; then exec gosu postgres /start; fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    echo "${POSTGRES_PASSWORD:-$(cat "$POSTGRES_PASSWORD_FILE")}" >/tmp/password
    initdb --no-sync --username=postgres --pwfile=/tmp/password
    echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
fi
exec postgres -c 'listen_addresses=*'
"""
POSTGRES = Recipe(
    packages=RECIPES["postgres:18"].packages,
    command=("/start",),
    environment={"PGDATA": "/var/lib/postgresql/data/files"},
    files=(
        LayerEntry("start", START_POSTGRES, 0o755),
        LayerEntry("run/postgresql", mode=0o1777, directory=True),
        LayerEntry("var/lib/postgresql/data", mode=0o1777, directory=True),
    ),
)
IMAGES = {
    "library/nginx:1.28": replace(
        RECIPES["nginx:1.28"], files=(LayerEntry("etc/nginx/nginx.conf", NGINX_CONF),)
    ),
    "library/postgres:18": POSTGRES,
    "library/redis:7": Recipe(
        packages=("redis-server",), command=("redis-server", "--protected-mode", "no")
    ),
}
PYTHON = Recipe(packages=("python3-flask", "python3-redis", "python3-psycopg2"))
BACKEND = """
import os, signal, flask, psycopg2
app = flask.Flask(__name__)
@app.route("/")
def count():
    password = os.environ.get("LOGIN") or open("/run/secrets/login").read().strip()
    db = psycopg2.connect(host="ledger", user="postgres", password=password)
    with db, db.cursor() as sql:
        sql.execute("create table if not exists visits (n serial)")
        sql.execute("insert into visits default values; select count(*) from visits")
        return f"visit {sql.fetchone()[0]}"
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
app.run(host="0.0.0.0", port=8000)
"""
FRONTEND = """
import os, signal, flask, socket, urllib.request
app = flask.Flask(__name__)
app.add_url_rule("/", "all", lambda: urllib.request.urlopen("http://clerk:8000").read())
app.add_url_rule("/db", "db", lambda: f"errno {socket.socket().connect_ex(('ledger', 5432))}")
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
app.run(host="0.0.0.0", port=3000)
"""
BOOTH = """
import flask, redis, uuid
app = flask.Flask(__name__)
drum = redis.Redis("lots")
app.add_url_rule("/", "lot", lambda: f"blue lot {drum.rpush('sold', uuid.uuid4().hex)}")
app.run(host="0.0.0.0", port=8000)
"""
OWN_PROJECT = """
services:
  seed:
    image: localhost/holdfast-demo:1
    command: [sh, -c, 'echo "$$TEXT" >/data/index.html; echo seeded']
    environment: {TEXT: "$$(HOME) $$$$"}
    volumes: ["pages:/data"]
  Page_Server:
    build:
      dockerfile_inline: |
        FROM scratch
        ARG PORT
        COPY busybox /httpd
        COPY --chown=1000 --chmod=600 logo /www/logo
        LABEL port=$$PORT
      args: {PORT: "8123"}
    user: "1000"
    command: [/httpd, -f, -p, "8123", -h, /www]
    stop_grace_period: 1s
    volumes: ["pages:/www/pages", "/www"]
    networks: {default: {aliases: [pages.example]}}
    depends_on: {seed: {condition: service_completed_successfully}}
  client:
    image: localhost/holdfast-demo:1
    command: [sh, -c, 'cat /motd; echo; sleep 9999']
    stop_grace_period: 1s
    configs: [motd]
volumes: {pages: }
configs: {motd: {content: first}}
"""


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    storage = tmp_path_factory.mktemp("buildah")
    settings = f'[storage]\ndriver="vfs"\nrunroot="{storage}/run"\ngraphroot="{storage}/graph"\n'
    (storage / "storage.conf").write_text(settings)
    archives = [public_images.build_archive(f"docker.io/{n}", r) for n, r in IMAGES.items()]
    with pytest.MonkeyPatch.context() as patch, cluster() as running, node_address(running):
        patch.setenv("CONTAINERS_STORAGE_CONF", str(storage / "storage.conf"))
        # The archive has no history, which buildah's layer cache needs. Squashing writes one.
        python = public_images.build_archive("localhost/compose-python:1", PYTHON)
        running.run("buildah", "from", "--name=base", f"oci-archive:{python}", timeout_s=COMMAND_S)
        squash = ("buildah", "commit", "--squash", "--rm", "base", "localhost/python")
        running.run(*squash, timeout_s=COMMAND_S)
        running.holdfast("up", "--detach")
        running.run(HOLDFAST, "image", "import", *map(str, archives), timeout_s=COMMAND_S)
        yield running
    shutil.rmtree(storage)


@dataclass(frozen=True)
class Stack:
    """A Compose project in a scratch directory."""

    lab: Cluster
    directory: Path

    def arguments(self, *words: str) -> list[str]:
        return [HOLDFAST, "compose", "-f", str(self.directory / "compose.yaml"), *words]

    def compose(self, *words: str) -> str:
        return self.lab.run(*self.arguments(*words), timeout_s=COMMAND_S)

    def removed(self, *flags: str) -> list[str]:
        """Run `down`, and return the containers and volumes that it says it has removed."""
        result = self.lab.attempt(*self.arguments("down", *flags), timeout_s=COMMAND_S)
        assert result.returncode == 0, result.stderr
        return [line.split()[1] for line in result.stderr.splitlines() if line.endswith(" Removed")]

    def rows(self) -> dict[str, dict[str, str]]:
        rows = map(json.loads, self.compose("ps", "--format=json").splitlines())
        return {row["Service"]: row for row in rows}

    def write_build(self, context: str, program: str) -> None:
        (self.directory / context).mkdir(exist_ok=True)
        (self.directory / context / "app.py").write_text(program)
        (self.directory / context / "Dockerfile").write_text(
            "FROM localhost/python AS release\nCOPY app.py /code/\n"
            'CMD ["python3", "/code/app.py"]\nFROM scratch\n'
        )

    def get(self, port_and_path: str) -> str:
        """Return the first successful response from a published port."""
        url, bodies = f"http://localhost:{port_and_path}", []

        def answers() -> bool:
            result = self.lab.attempt("curl", "-fsS", "--noproxy", "*", "-m", "60", url)
            bodies.append(result.stdout)
            return result.returncode == 0

        until(answers, url, 180)
        return bodies[-1]


def _stack(lab: Cluster, tmp_path: Path, name: str) -> Stack:
    return Stack(lab, shutil.copytree(corpus.ROOT / "projects" / name, tmp_path / name))


def test_three_tiers_keep_their_data_until_it_is_deleted(lab: Cluster, tmp_path: Path) -> None:
    stack = _stack(lab, tmp_path, "turnstile")
    stack.write_build("counter", BACKEND)
    stack.compose("up", "--wait")
    visits = int(stack.get("80").removeprefix("visit "))
    assert stack.rows()["ledger"]["Health"] == "healthy"
    assert stack.rows()["entrance"]["Ports"] == "0.0.0.0:80->8088/tcp"
    user = lab.holdfast("exec", "-n", stack.directory.name, "deployment/ledger", "--", "id", "-un")
    assert user.strip() == "postgres"

    assert stack.removed() == [f"turnstile-{name}-1" for name in ("entrance", "counter", "ledger")]
    stack.compose("up", "--wait")
    assert int(stack.get("80").removeprefix("visit ")) > visits
    assert "turnstile-entries" in stack.removed("-v")


def test_only_a_changed_build_replaces_the_container(lab: Cluster, tmp_path: Path) -> None:
    stack = _stack(lab, tmp_path, "raffle")
    stack.write_build(".", BOOTH)
    stack.compose("up", "-d")
    assert "blue lot" in stack.get("8400")
    before = stack.rows()
    stack.compose("up", "-d", "--build")
    assert stack.rows()["booth"]["ID"] == before["booth"]["ID"]

    program = stack.directory / "app.py"
    program.write_text(program.read_text().replace("blue", "green"))
    stack.compose("up", "--wait", "--build")
    assert "green lot" in stack.get("8400")
    assert stack.rows()["booth"]["ID"] != before["booth"]["ID"]
    assert stack.rows()["drum"]["ID"] == before["drum"]["ID"]
    assert "Ready to accept connections" in stack.compose("logs", "drum")
    stack.compose("down")


def test_networks_isolate_services(lab: Cluster, tmp_path: Path) -> None:
    stack = _stack(lab, tmp_path, "wards")
    # A published port is open to everybody, so isolation shows once the database has none.
    override = stack.directory / "private.yaml"
    override.write_text("services: {ledger: {ports: !reset []}}")
    stack.write_build("kiosk", FRONTEND)
    stack.write_build("clerk", BACKEND)
    stack.compose("up", "--wait")
    assert stack.get("3000").startswith("visit ")
    assert stack.get("3000/db") == "errno 0"
    stack.compose("-f", str(override), "up", "--wait")
    assert stack.get("3000").startswith("visit ")
    until(lambda: stack.get("3000/db") == "errno 111", "a refused connection", 120)
    stack.compose("down", "-v")


def test_the_gateway_serves_the_routes_of_traefik(lab: Cluster, tmp_path: Path) -> None:
    stack = _stack(lab, tmp_path, "signposts")
    stack.compose("up", "--wait")
    service = ("service/holdfast-ingress", "-n", "kube-system")
    address = lab.holdfast("get", *service, "-o", "jsonpath={.spec.clusterIP}").strip()
    curl = ("curl", "-s", "--noproxy", "*", "-m", "10", "--connect-to", f"::{address}:")
    pages = {
        "http://town.test/here": "town /here",
        "http://town.test/maps/here": "maps /here",
        "http://town.test/maps/old/here": "archive /maps/old/here",
        "http://old.test/here": "archive /here",
    }
    until(lambda: lab.attempt(*curl, *pages).stdout.splitlines() == [*pages.values()], "pages", 60)
    assert len(lab.items("ingresses", "-n", "signposts")) == len(pages)
    stack.compose("down")
    assert not lab.items("ingresses", "-n", "signposts")


def test_jobs_names_volumes_and_an_attached_up(lab: Cluster, tmp_path: Path) -> None:
    stack = Stack(lab, tmp_path / "own")
    stack.directory.mkdir()
    shutil.copy(static_busybox(), stack.directory)
    (stack.directory / "logo").write_text("from the image")
    (stack.directory / "compose.yaml").write_text(OWN_PROJECT)
    stack.compose("up", "--wait")

    def fetch(url: str) -> str:
        command = ("exec", "-n", "own", "deployment/client", "--", "/bin/wget", "-qO-")
        return lab.attempt(HOLDFAST, *command, f"http://{url}").stdout

    until(lambda: fetch("page_server:8123/pages/").endswith("$(HOME) $$\n"), "the seeded page", 120)
    until(
        lambda: fetch("pages.example:8123/logo").endswith("from the image"),
        "the filled volume",
        120,
    )

    (stack.directory / "compose.yaml").write_text(OWN_PROJECT.replace("first", "second"))
    output = tmp_path / "output"
    with output.open("w") as file:
        argv = [*lab.home.entering, *stack.arguments("up")]
        attached = subprocess.Popen(argv, env=lab.environment, stdout=file, stderr=file)
    try:
        until(lambda: "| seeded" in output.read_text(), "the job's log", 180)
        until(lambda: "| second" in output.read_text(), "the changed config", 180)
        attached.send_signal(signal.SIGINT)
        assert attached.wait(COMMAND_S) == 130, output.read_text()
    finally:
        attached.kill()
        attached.wait()
    assert not stack.rows()
    stack.compose("up", "-d")
    assert {"Page_Server", "client"} <= stack.rows().keys()
    stack.compose("down", "-v")
