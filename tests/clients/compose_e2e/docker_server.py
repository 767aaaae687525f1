"""Answer the `docker` commands with which Compose's tests look at a project, from the cluster.

    python -m tests.clients.compose_e2e.docker_server SOCKET

A container's ID comes from the UID of its pod, so it changes whenever Holdfast replaces the pod,
also where Docker would keep the container. Images are those of the builder. Whatever the cluster
has no answer to is an error, which fails the test.
"""

from __future__ import annotations

import argparse
import asyncio
import hashlib
import json
import os
import re
import secrets
import sys
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.errors import ApiError
from holdfast.applications.commands.compose import formats, rows, snapshots
from holdfast.applications.commands.compose.rows import ContainerRow
from holdfast.applications.model import layouts, names
from holdfast.applications.model.kinds import APPLICATIONS
from holdfast.applications.model.reports import DockerState
from holdfast.applications.operations import client as applications
from holdfast.applications.operations import container_rows, containers
from holdfast.applications.operations.containers import ProjectContainer
from tests.support.cluster import HOLDFAST

_PROJECT_FILTER = "label=com.docker.compose.project="


class DockerAnswer(NamedTuple):
    """What `docker_client` does: print lines, fail, or become another program."""

    lines: Sequence[str] = ()
    error: str = ""
    program: Sequence[str] = ()


class ListedContainer(NamedTuple):
    """A container with its entry in `ps`."""

    namespace: str
    container: ProjectContainer
    row: ContainerRow

    @property
    def pod(self) -> Pod:
        """Its pod. Raises LookupError if it is stopped."""
        if self.container.pod is None:
            raise LookupError(f"{self.row.Name} has no pod")
        return self.container.pod

    def holdfast(self, verb: str, *arguments: str) -> DockerAnswer:
        """Return the answer that runs a command for this container."""
        place = self.pod.metadata.name, "-n", self.namespace, "-c", self.container.spec.name
        return DockerAnswer(program=[HOLDFAST, verb, *place, *arguments])

    def inspected(self) -> dict[str, Any]:
        """Return the fields of `docker inspect` that the cluster knows."""
        container, status = self.container, self.container.status
        labels = {"project": self.row.Project, "service": container.service}
        labels["oneoff"] = str(not container.number)
        labels |= {"container-number": str(container.number)} if container.number else {}
        state = {
            "Status": container.state,
            "Restarting": container.state is DockerState.RESTARTING,
            "StartedAt": str(status.state.running.startedAt.seconds if status else 0),
            "Health": {"Status": self.row.Health},
        }
        return {
            "Id": self.row.ID,
            "Name": f"/{container.name}",
            "State": state,
            "RestartCount": status.restartCount if status else 0,
            "Config": {"Labels": {f"com.docker.compose.{k}": v for k, v in labels.items()}},
        }


class DockerStandIn:
    """The commands, each of which is a method of its name."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._projects: dict[str, str] = {}  # by the IDs that have been listed

    async def answer(self, verb: str, *words: str) -> DockerAnswer:
        """Return the answer to a command line."""
        commands = {
            "exec": self._exec,
            "image": self._image,
            "inspect": self._inspect,
            "logs": self._logs,
            "ps": self._ps,
            "run": self._run,
            "stop": self._stop,
            "version": self._version,
        }
        try:
            return await commands[verb](words)
        except (ApiError, LookupError, ValueError) as error:
            return DockerAnswer(error=f"no answer to docker {verb} {' '.join(words)}: {error!r}")

    async def _ps(self, words: Sequence[str]) -> DockerAnswer:
        given = _parse(words, switches=("-a --all", "-q --quiet", "--no-trunc"))
        if given.filter.startswith(_PROJECT_FILTER):
            found = await self._list([given.filter.removeprefix(_PROJECT_FILTER)])
        elif not given.filter or given.filter.startswith("name="):
            part = given.filter.removeprefix("name=")
            found = [c for c in await self._list(await self._all_projects()) if part in c.row.Name]
        else:
            raise ValueError("unknown filter")
        active = DockerState.RUNNING, DockerState.RESTARTING
        shown = [each.row._asdict() for each in found if given.all or each.row.State in active]
        template = "{{.ID}}" if given.quiet else given.format or "table"
        return DockerAnswer(formats.render(template, shown, rows.COLUMNS))

    async def _inspect(self, words: Sequence[str]) -> DockerAnswer:
        given = _parse(words)
        found = [each.inspected() for each in await self._find(given.names)]
        if given.format:
            return DockerAnswer([_filled(given.format, each) for each in found])
        return DockerAnswer([json.dumps(found, indent=4)])

    async def _exec(self, words: Sequence[str]) -> DockerAnswer:
        (found,) = await self._find(words[:1])
        return found.holdfast("exec", "--", *words[1:])

    async def _logs(self, words: Sequence[str]) -> DockerAnswer:
        (found,) = await self._find(words[-1:])
        return found.holdfast("logs", *words[:-1])

    async def _stop(self, words: Sequence[str]) -> DockerAnswer:
        """Send SIGTERM to the container's program, without the help of Holdfast's commands."""
        (found,) = await self._find(words)
        return found.holdfast("exec", "--", "kill", "1")

    async def _run(self, words: Sequence[str]) -> DockerAnswer:
        """The only form is `run --rm -v PROJECT_VOLUME:PATH IMAGE COMMAND...`."""
        if [*words[:2]] != ["--rm", "-v"]:
            raise ValueError("it can only look into a volume")
        (volume, path), name = words[2].split(":"), f"reader-{secrets.token_hex(4)}"
        mounts = [{"name": "data", "mountPath": path}]
        container = {"name": name, "image": words[3], "args": words[4:], "volumeMounts": mounts}
        claim = {"name": "data", "persistentVolumeClaim": {"claimName": names.object_name(volume)}}
        overrides = {"spec": {"containers": [container], "volumes": [claim]}}
        namespace = names.object_name(volume.rpartition("_")[0])
        flags = "--rm", "--attach", "--restart=Never", f"--overrides={json.dumps(overrides)}"
        return DockerAnswer(
            program=[HOLDFAST, "run", name, "-n", namespace, f"--image={words[3]}", *flags]
        )

    async def _image(self, words: Sequence[str]) -> DockerAnswer:
        verbs = {"rm": ["rmi"], "inspect": ["inspect", "--type=image"]}
        return DockerAnswer(program=["buildah", *verbs[words[0]], words[-1]])

    async def _version(self, _words: Sequence[str]) -> DockerAnswer:
        """It has no number, so no test is skipped for the engine's age."""
        return DockerAnswer(["Holdfast"])

    async def _all_projects(self) -> list[str]:
        return [each.spec.name for each in (await self._client.list(APPLICATIONS)).objects]

    async def _find(self, wanted: Sequence[str]) -> list[ListedContainer]:
        """Return containers by ID or name. Raises KeyError."""
        projects = {self._projects[each] for each in wanted if each in self._projects}
        if unknown := [each for each in wanted if each not in self._projects]:
            owners = await self._all_projects()
            projects |= {owner for owner in owners if any(n.startswith(owner) for n in unknown)}
        listed = await self._list(projects)
        by_key = {key: each for each in listed for key in (each.row.ID, each.row.Name)}
        return [by_key[key] for key in wanted]

    async def _list(self, projects: Iterable[str]) -> list[ListedContainer]:
        found = []
        for project in projects:
            namespace = names.object_name(project)
            application = await applications.locate(
                self._client, namespace, layouts.project(project)
            )
            snapshot = await snapshots.read(application)
            services = {each.name: each for each in snapshot.services}
            present = containers.without_leftovers(snapshot.services, snapshot.containers)
            reported = container_rows.container_rows(snapshot.services, present, {}, time.time())
            for container, entry in zip(present, reported, strict=True):
                owner = container.pod or services[container.service].workload.message
                identity = owner.metadata.uid + ("" if container.pod else container.name)
                row = rows.row_of(project, entry, time.time())
                row = row._replace(ID=hashlib.sha256(identity.encode()).hexdigest())
                self._projects[row.ID] = project
                found.append(ListedContainer(namespace, container, row))
        return found


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise ValueError(message)


def _parse(words: Sequence[str], switches: Sequence[str] = ()) -> argparse.Namespace:
    parser = _Parser()
    parser.add_argument("names", nargs="*")
    parser.add_argument("-f", "--format", default="")
    parser.add_argument("--filter", default="")
    for spellings in switches:
        parser.add_argument(*spellings.split(), action="store_true")
    return parser.parse_intermixed_args(words)


def _filled(template: str, fields: dict[str, Any]) -> str:
    """Fill in actions such as {{.State.Status}}. Raises KeyError for any other."""

    def value_of(action: re.Match[str]) -> str:
        value: Any = fields
        for key in action[1].strip().removeprefix(".").split("."):
            value = value[key]
        return value if isinstance(value, str) else json.dumps(value)

    return re.sub(r"\{\{(.*?)\}\}", value_of, template)


async def _serve(path: str) -> None:
    config = kubeconfig.read(kubeconfig.paths(None, os.environ, Path.home()))
    async with Client.connect(kubeconfig.endpoint(config)) as client:
        docker = DockerStandIn(client)

        async def serve_one(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            try:
                answer = await docker.answer(*json.loads(await reader.readline()))
                writer.write(json.dumps(answer._asdict()).encode())
                await writer.drain()
            finally:
                writer.close()

        await (await asyncio.start_unix_server(serve_one, path)).serve_forever()


if __name__ == "__main__":
    asyncio.run(_serve(sys.argv[1]))
