"""A drawn Compose project, and the edits that its authors make between two deploys."""

from __future__ import annotations

import hashlib
import random
import stat
from dataclasses import dataclass, replace

from holdfast.applications.compose import loader
from holdfast.applications.compose.description import describe_project
from holdfast.applications.compose.folders import FolderEntry, FolderScan
from holdfast.applications.compose.known_values import KnownValues
from holdfast.applications.compose.projects import ComposeProject
from holdfast.applications.compose.reading import BuiltImage, DescribeOptions
from holdfast.applications.compose.value_rule import ValueAnswer
from holdfast.applications.model.descriptions import Description
from tests.applications.histories.clones import REFERRED, RESET_DEFAULT, Clone
from tests.support.releases import OneFile, load_answering

HOST = "shop.test"
PASSWORD = "first"
"""The database's password in its author's .env, which nobody updates after a rotation."""
SETTINGS, MEDIA, DATABASE = "/etc/app", "/media", "/var/lib/db"


@dataclass(frozen=True)
class Project:
    """A web service, perhaps a worker and a scheduled task with the same code, and a database."""

    names: dict[str, str]
    """The present name of each role: web, db and perhaps worker and task."""
    code: str
    database: str
    source: str
    """Where the code's image comes from: "build", or its pull policy, "missing" or "always"."""
    migrates: bool
    media: str
    """What is at `MEDIA`: "media" for a named volume, or "./uploads" for a folder."""
    media_roles: tuple[str, ...]
    sharing: str
    """Why two pods may write to `MEDIA` at once: "services", "replicas", "start-first" or ""."""
    names_database_volume: bool
    """Otherwise only the image's VOLUME says where the database has its files."""
    watch_s: int
    upload: str
    """The contents of the one file in ./uploads, or "" if the folder is empty."""
    settings: str = "level=0"
    """The contents of the one file in the read-only folder ./settings."""
    color: str = "red"
    """The value of COLOR in its author's .env."""
    has_env_file: bool = False
    """Whether the services with the code get all of .env."""
    has_unknown_value: bool = False
    """Whether the file refers to a secret that nobody has."""
    directory: str = "/home/a/shop"

    @property
    def variables(self) -> tuple[str, ...]:
        """The variables of .env that the project uses."""
        return (*REFERRED, "BANNER") if self.has_env_file else REFERRED

    def replicas_of(self, role: str) -> int:
        return 2 if role == "web" and self.sharing == "replicas" else 1


def draw(rng: random.Random, code: str, database: str) -> Project:
    sharing = rng.choice(("", "", "", "", "services", "replicas", "start-first"))
    source, migrates = rng.choice(("build", "build", "missing", "always")), rng.random() < 0.3
    roles = ["web", "db"]
    if sharing == "services" or rng.random() < 0.4:
        roles.append("worker")
    # Otherwise nothing would tell the code from a ready-made service with data, like the database.
    if (source != "build" and not migrates) or rng.random() < 0.1:
        roles.append("task")
    return Project(
        {role: role for role in roles},
        code,
        database,
        source,
        migrates,
        media=rng.choice(("media", "./uploads")),
        media_roles=("web", "worker") if sharing == "services" else ("web",),
        sharing=sharing,
        names_database_volume=rng.random() < 0.6,
        watch_s=rng.choice((5, 5, 10, 60)),
        upload=rng.choice(("", "logo")),
    )


def renamed(project: Project, role: str, name: str) -> Project:
    return replace(project, names=project.names | {role: name})


def with_media_moved(project: Project) -> Project:
    """Give a volume with one writer to the other service."""
    if project.sharing or "worker" not in project.names:
        return project
    return replace(project, media_roles=("worker",) if "web" in project.media_roles else ("web",))


def with_worker_toggled(project: Project) -> Project:
    if "worker" in project.media_roles:
        return project
    if "worker" not in project.names:
        return replace(project, names=project.names | {"worker": "worker"})
    return replace(project, names={r: name for r, name in project.names.items() if r != "worker"})


def load(
    project: Project, clone: Clone, known: KnownValues, answer: ValueAnswer | None = None
) -> ComposeProject:
    """Read the project's files on one machine, as the client does."""
    options = loader.LoadOptions(project.directory, clone.shell, ["compose.yaml"], known=known)
    return load_answering(options, _ProjectFiles(project, clone), answer)


def describe(project: Project, loaded: ComposeProject, options: DescribeOptions) -> Description:
    """Return the description of the loaded files."""
    files = _ProjectFiles(project, Clone(None, {}))
    if project.source == "build":
        built = (name for role, name in project.names.items() if role != "db")
        options = options._replace(builds=dict.fromkeys(built, BuiltImage(project.code)))
    return describe_project(loaded, files, options)[0]


def _service(project: Project, role: str) -> dict[str, object]:
    update = {"monitor": f"{project.watch_s}s"}
    service: dict[str, object] = {
        "command": [role],
        "restart": "always",
        "healthcheck": {"test": "true"},
        "deploy": {"replicas": project.replicas_of(role), "update_config": update},
    }
    if role == "db":
        volumes = [f"data:{DATABASE}"] if project.names_database_volume else []
        variables = {"PASSWORD": "${PASSWORD}"}
        return service | {"image": project.database, "volumes": volumes, "environment": variables}
    if project.sharing == "start-first":
        update["order"] = "start-first"
    if project.source == "build":
        service["build"] = "."
    else:
        service |= {"image": project.code, "pull_policy": project.source}
    media = [f"{project.media}:{MEDIA}:rw"] if role in project.media_roles else []
    service["volumes"] = [f"./settings:{SETTINGS}:ro", *media]
    unknown = {"TOKEN": "${TOKEN}"} if project.has_unknown_value else {}
    service["environment"] = {"COLOR": "${COLOR}", "URL": "db://${PASSWORD}", **unknown}
    service["environment"]["RESET"] = f"${{RESET:-{RESET_DEFAULT}}}"
    service["env_file"] = [".env"] * project.has_env_file
    if role == "task":
        return service | {"restart": "no", "x-holdfast": {"schedule": "0 3 * * *"}}
    if role == "web":
        served = {"hosts": [HOST], "issuer": "none", "port": 8000}
        service["x-holdfast"] = served | ({"release": "migrate"} if project.migrates else {})
        service["depends_on"] = {project.names["db"]: {"condition": "service_healthy"}}
    return service


class _ProjectFiles(OneFile):
    """The Compose file, perhaps .env, and two folders with at most one file each."""

    def __init__(self, project: Project, clone: Clone) -> None:
        services = {name: _service(project, role) for role, name in project.names.items()}
        super().__init__(services, volumes={"data": {}, "media": {}})
        self._contents = {
            f"{project.directory}/settings/file": project.settings.encode(),
            f"{project.directory}/uploads/file": project.upload.encode(),
        }
        if clone.dotenv is not None:
            lines = (f"{name}={value}\n" for name, value in clone.dotenv.items())
            self._contents[f"{project.directory}/.env"] = "".join(lines).encode()

    def is_file(self, path: str) -> bool:
        return path.endswith(".env") and path in self._contents

    def read(self, path: str) -> bytes:
        return self._contents.get(path) or super().read(path)

    def scan(self, path: str, *_: object, **__: object) -> FolderScan:
        entries = [FolderEntry("", stat.S_IFDIR | 0o755)]
        if data := self._contents[f"{path}/file"]:
            digest = hashlib.sha256(data).hexdigest()
            entries.append(FolderEntry("file", stat.S_IFREG | 0o644, digest, len(data)))
        return FolderScan(entries)
