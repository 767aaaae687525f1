"""Record what earlier releases make of applications, with their own control node and commands.

Run `python -m tests.control.migrations.record_applications` as root. The node is a hollow one.
"""

from __future__ import annotations

import asyncio
import json
import lzma
import shlex
import sys
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from holdfast.api import codec, kinds, kubeconfig
from holdfast.api.client import Client
from holdfast.api.objects import old_releases
from holdfast.applications.model import names, records
from tests.applications.compose import corpus
from tests.control.migrations.old_applications import RECORDED
from tests.integration.versions import builds
from tests.integration.versions.cluster import cluster

BEFORE_RELEASES = "ae7da7db"
"""Release 0.3.0, which runs the commands that start with "0.3.0"."""
_WITHOUT_BUILDS = """
from dataclasses import replace
from holdfast.api.values.names import STORED_IMAGES
from holdfast.applications.commands.app import deploy
async def build(_client, site, dockerfile, _opts):
    tag = dockerfile.read_text().split()[-1]
    return replace(site, image=f"{STORED_IMAGES}{site.name}:{tag}", architecture="amd64")
from holdfast.applications.compose import context, names
from holdfast.applications.commands.compose import startup
async def builds(self, _live):
    built = [name for name in self._selected if "build" in self._project.services[name]]
    image = lambda name: f"{names.PUSHED_IMAGE_PREFIX}{names.object_name(name)}:0a1b"
    return {name: context.ServiceBuild(image(name), name, "amd64") for name in built}
async def users(self, _target):
    return {name: "70:70" for name in self._selected if "user" in self._project.services[name]}
startup.ProjectStartup._builds, startup.ProjectStartup._users = builds, users
read = deploy._read_procfile
deploy._build, deploy._read_procfile = build, lambda path: read(path) | {"release": ["true"]}
"""
"""Skips what needs real images, and gives a site a release command that ends on a hollow node."""
_PARALLEL = 4


class Step(NamedTuple):
    """A command, and the files that are written into its folder first."""

    command: str
    files: Mapping[str, Any] = {}


def shop(code: str = "app:1", release: str = "echo ${PASSWORD}", **more: Any) -> dict[str, Any]:
    """Return the files of a project with hosts, a release command, a task and a database."""
    shared = {"image": code, "environment": {"COLOR": "red", "PRICE": "$$5"}, "restart": "always"}
    served = {
        "hosts": ["shop.test", "old.test"],
        "issuer": "none",
        "release": release,
    }
    web = {
        "depends_on": {"db": {"condition": "service_healthy"}},
        "x-holdfast": served,
        "volumes": ["uploads:/uploads"],
        "configs": ["settings"],
        "deploy": {"update_config": {"monitor": "1s"}},
    }
    services = {
        "web": shared | web,
        "worker": shared | {"command": ["work", "$$(HOME)", ""], "configs": ["settings"]},
        "task": shared | {"restart": "no", "x-holdfast": {"schedule": "0 3 1 1 *"}},
        "db": {
            "image": "db:1",
            "restart": "always",
            "command": ["serve", "-a", "${PASSWORD}"],
            "healthcheck": {"test": ["CMD", "echo", "-a", "${PASSWORD}"], "interval": "1s"},
            "volumes": ["data:/data"],
            "labels": {"proxy.basicauth.users": "me:${PASSWORD}", "team": "sales"},
        },
    }
    project = {
        "services": services | more,
        "volumes": {"data": {}, "uploads": {}},
        "configs": {"settings": {"content": f"for {code}"}},
    }
    return {"compose.yaml": project, ".env": "PASSWORD=hunter2\n"}


def folder(tag: str, **more: str) -> dict[str, str]:
    """Return the files of a site. Its image gets the last word of the Dockerfile as its tag."""
    procfile = "web: serve $PORT\nworker: work --password hunter2\n"
    return {"Dockerfile": f"FROM {tag}", "Procfile": procfile, **more}


EVERYTHING = {
    "name": "every_thing_",
    "services": {
        "vpn": {
            "image": "vpn:1",
            "cap_add": ["NET_ADMIN"],
            "healthcheck": {"test": "check $$HOME"},
            "ports": ["127.0.0.1:8081:80", "53:53/udp", "9000"],
            "volumes": ["/state"],
        },
        "guest": {
            "image": "guest:1",
            "network_mode": "service:vpn",
            "depends_on": {"vpn": {"condition": "service_healthy"}},
            "environment": {"A": "1", "ODD NAME": "2"},
            "volumes": ["/cache"],
            "tmpfs": ["/tmp:size=1m"],
        },
        "Mixed_Case": {
            "image": "localhost/compose/every/mixed:0a1b",
            "platform": "linux/arm64",
            "entrypoint": ["/bin/sh", "-c", "run"],
            "user": "1000:1000",
            "init": True,
            "stop_signal": "SIGINT",
            "post_start": [{"command": ["warm", "up"]}],
            "pre_stop": [{"command": "cool down"}],
            "extra_hosts": ["far=192.0.2.1"],
            "dns_search": ["example.test"],
            "hostname": "mixed",
            "mem_limit": "64m",
            "networks": {"Back_Side": {"aliases": ["other", "a.b"]}},
            "secrets": ["key", {"source": "outside", "target": "/outside"}],
            "volumes": ["share:/share:ro", "theirs:/theirs", "./empty:/empty", "./conf:/conf:ro"],
            "deploy": {"replicas": 2, "update_config": {"order": "start-first"}},
        },
        "setup": {"image": "setup:1", "restart": "on-failure:2", "network_mode": "none"},
        "agent": {
            "image": "agent:1",
            "network_mode": "host",
            "pid": "host",
            "pull_policy": "always",
            "volumes": ["/var/log:/logs:ro", "./conf/one:/one:ro"],
            "depends_on": {
                "setup": {"condition": "service_completed_successfully"},
                "vpn": {"condition": "service_started", "restart": True},
            },
        },
    },
    "networks": {"Back_Side": {"internal": True}},
    "secrets": {"key": {"file": "conf/one"}, "outside": {"external": True}},
    "volumes": {
        "share": {"driver_opts": {"type": "nfs", "o": "addr=192.0.2.9", "device": ":/share"}},
        "theirs": {"external": True},
    },
}
INLINE = {
    "services": {
        "web": {
            "image": "app:1",
            "restart": "always",
            "environment": {"COLOR": "red", "SIZE": "big", "PRICE": "$$(5)"},
            "volumes": ["data:/data"],
        },
        "db": {"image": "db:1", "restart": "always", "environment": {"PASSWORD": "hunter2"}},
    },
    "volumes": {"data": {}},
}
UP = "compose up -d --bind-mounts copy --bind-node old0-0"
DEPLOY = "deploy -f compose.yaml"
SITE = "deploy --name shop --host shop.test --issuer none"
QUICK = Step("annotate deployments --all holdfast.dev/rollback-window=1s")
SCENARIOS: dict[str, Sequence[Step]] = {
    "project": (
        Step(DEPLOY, shop()),
        Step("app set COLOR=blue EXTRA=1"),
        Step(DEPLOY, shop("app:2", extra={"image": "extra:1", "restart": "always"})),
        Step("app unset PRICE"),
        Step("app host add new.test"),
        Step("app host add www.shop.test --redirect"),
        Step("app host remove old.test"),
        Step("set resources deployment/worker --limits=memory=99Mi"),
        Step("scale deployment/worker --replicas=2"),
    ),
    "failed": (Step(DEPLOY, shop()), Step(DEPLOY, shop("app:2", "false"))),
    "interrupted": (Step(DEPLOY, shop()), Step(DEPLOY, shop("app:2", "sleep 3600"))),
    "down": (Step(DEPLOY, shop()), Step("compose down")),
    "everything": (
        Step(UP, {"compose.yaml": EVERYTHING, "conf/one": "1", "conf/a/two": "2", "empty/": ""}),
    ),
    "inline": (Step("0.3.0 compose up -d", {"compose.yaml": INLINE}),),
    "inline-set": (
        Step("0.3.0 compose up -d", {"compose.yaml": INLINE}),
        QUICK,
        Step("app set COLOR=blue --service web"),
    ),
    "site": (
        Step(
            f"{SITE} --redirect www.shop.test --volume /srv/my_files --env-file env",
            folder("v1", env="COLOR=red\nSIZE=big\n"),
        ),
        QUICK,
        Step("app set COLOR=blue"),
        Step("deploy --name shop --health-path /up --port 3000", folder("v2")),
        Step("app host add new.test"),
        Step("set resources deployment/shop --limits=memory=99Mi"),
    ),
    "site-removed": (
        Step(f"{SITE} --image app:1 --volume /data --volume /srv/my_files"),
        Step("app remove --yes"),
    ),
    "site-without-releases": (
        Step(f"0.3.0 {SITE} --image app:1 --port 80 --env-file env", {"env": "COLOR=red\n"}),
    ),
    **{
        name.replace("/", "-"): (
            Step(f"compose --project-directory {corpus.ROOT / name} {UP[8:]}"),
        )
        for name in corpus.PROJECTS
    },
}
"""The steps that make each application. It gets a cluster's namespace of the same name."""


def _write_files(directory: Path, files: Mapping[str, Any]) -> None:
    """A name that ends with a slash is a folder, and a content that is no text becomes JSON."""
    directory.mkdir(parents=True, exist_ok=True)
    for name, content in files.items():
        (directory / name.rpartition("/")[0]).mkdir(parents=True, exist_ok=True)
        if not name.endswith("/"):
            text = content if isinstance(content, str) else json.dumps(content)
            (directory / name).write_text(text)


class Recorder:
    """Runs the scenarios against one control node."""

    def __init__(self, client: Client, path: Path, old: builds.Build, older: builds.Build) -> None:
        self._client, self._kubeconfig = client, path
        self._old, self._older = replace(old, prelude=_WITHOUT_BUILDS), older
        self._turns = asyncio.Semaphore(_PARALLEL)

    async def record(self, namespace: str, directory: Path) -> list[list[Any]]:
        """Return the namespace's objects after each step."""
        states = []
        async with self._turns:
            _write_files(directory, {})
            await self._run(f"create namespace {namespace}", namespace, directory)
            for step in SCENARIOS[namespace]:
                _write_files(directory, step.files)
                await self._run(step.command, namespace, directory)
                states.append(await self._objects(namespace))
        return states

    async def _run(self, command: str, namespace: str, directory: Path) -> None:
        """End a command once it has done its work, because it would wait for a gateway or a log."""
        words = shlex.split(command)
        build = self._older if words[0] == "0.3.0" else self._old
        words = [word for word in words if word != "0.3.0"]
        words.insert(1 if words[0] == "compose" else len(words), f"--namespace={namespace}")
        before = await self._progress(namespace)
        process = await asyncio.create_subprocess_exec(
            *build.argv("cli.main", *words),
            cwd=directory,
            env=build.environment | corpus.ENVIRONMENT | {"KUBECONFIG": str(self._kubeconfig)},
            stdout=asyncio.subprocess.DEVNULL,
        )
        quiet_polls = 0
        while process.returncode is None and quiet_polls < 4:
            await asyncio.sleep(0.5)
            has_worked = await self._progress(namespace) not in (before, None)
            quiet_polls += has_worked and "down" not in words
        if process.returncode is None:
            process.kill()
        sys.stderr.write(f"{namespace}: {command}: exit code {await process.wait()}\n")

    async def _progress(self, namespace: str) -> tuple[int, int] | None:
        """Return the numbers of releases and of Deployments, or None during a release."""
        secrets = (await self._client.list("secrets", namespace)).objects
        releases = [each for each in secrets if each.type == old_releases.TYPE]
        pods = (await self._client.list("pods", namespace)).objects
        if all("3600" not in str(pod.spec.containers[0]) for pod in pods) and any(
            old_releases.UNFINISHED in each.metadata.labels for each in releases
        ):
            return None
        return len(releases), len((await self._client.list("deployments.apps", namespace)).objects)

    async def _objects(self, namespace: str) -> list[Any]:
        return [
            codec.to_json(message, kinds.by_resource(resource))
            for resource in map(records.resource_of, names.API_VERSIONS)
            for message in (await self._client.list(resource, namespace)).objects
            if message.metadata.name != "kube-root-ca.crt"
        ]


async def _record(path: Path, scratch: Path, *earlier: builds.Build) -> dict[str, Any]:
    async with Client.connect(kubeconfig.load((path,))) as client:
        recorder = Recorder(client, path, *earlier)
        runs = (recorder.record(name, scratch / name / "shop") for name in SCENARIOS)
        return dict(zip(SCENARIOS, await asyncio.gather(*runs), strict=True))


def main() -> None:
    with tempfile.TemporaryDirectory() as old_tree, tempfile.TemporaryDirectory() as older_tree:
        old = builds.released(Path(old_tree), "49499a5d")
        older = builds.released(Path(older_tree), BEFORE_RELEASES)
        with cluster() as running:
            running.member(old)
            running.agent(old)
            recorded = asyncio.run(_record(running.kubeconfig, Path(old_tree, "runs"), old, older))
    text = json.dumps(recorded, sort_keys=True).replace(str(corpus.ROOT), "/corpus")
    RECORDED.write_bytes(lzma.compress(text.encode()))


if __name__ == "__main__":
    main()
