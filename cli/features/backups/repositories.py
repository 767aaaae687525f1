"""Adds a BackupRepository and its Secret from the command line's flags.

Credentials come from files and the environment, never from arguments, which other users can see.
"""

from __future__ import annotations

import asyncio
import functools
import json
import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.backups import backups
from holdfast.api.objects import conditions
from holdfast.cli import session
from holdfast.cli.progress import StatusLine

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import BackupRepository
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Secret

NAMESPACE = "kube-system"
LABEL = "holdfast.dev/backup-repository"
"""Marks a Secret that `add` has created."""
FILE_BYTES_MAX = 256 << 10
POLL_S = 0.25
_FILE_HELP = {
    "password_file": "File with the repository's password.",
    "ssh_key_file": "File with the private key for SFTP.",
    "known_hosts_file": "File with the SFTP server's host key, as ssh-keyscan prints it.",
    "ca_file": "File with the CA certificate of the S3 server, if the system does not trust it.",
}


@dataclass(frozen=True, slots=True)
class CredentialFiles:
    """The values of the flags that `credential_flags` adds."""

    password_file: Path | None = None
    ssh_key_file: Path | None = None
    known_hosts_file: Path | None = None
    ca_file: Path | None = None


def credential_flags(function: Callable[..., None]) -> Callable[..., None]:
    """Add the flags for credentials to a command, and pass them as the argument `credentials`."""

    @functools.wraps(function)
    def with_credentials(*arguments: Any, **given: Any) -> None:
        files = CredentialFiles(**{name: given.pop(name) for name in _FILE_HELP})
        function(*arguments, credentials=files, **given)

    command: Callable[..., None] = with_credentials
    for name, text in reversed(_FILE_HELP.items()):
        flag = "--" + name.replace("_", "-")
        command = click.option(flag, type=click.Path(path_type=Path), help=text)(command)
    return command


def secret_data(url: str, files: CredentialFiles, *, may_ask: bool = False) -> dict[str, bytes]:
    """Return the data of the Secret for the repository at `url`. Raises click.UsageError."""
    from holdfast.api.features.backups.restic import layout

    if problem := layout.url_problem(url):
        raise click.UsageError(f"the repository's URL {problem}")
    is_sftp, is_s3 = url.startswith("sftp:"), url.startswith("s3:")
    data, sources = {}, {}
    for key, flag, path, applies in (
        (layout.PASSWORD, "--password-file", files.password_file, True),
        (layout.SSH_KEY, "--ssh-key-file", files.ssh_key_file, is_sftp),
        (layout.KNOWN_HOSTS, "--known-hosts-file", files.known_hosts_file, is_sftp),
        (layout.CA_CERTIFICATE, "--ca-file", files.ca_file, is_s3),
    ):
        if path is not None and not applies:
            raise click.UsageError(f"{flag} does not apply to this kind of repository")
        if path is not None:
            data[key] = _read(path, flag)
            sources[key] = f"{flag} {path}"
        elif key == layout.PASSWORD and may_ask:
            typed = click.prompt("Password", hide_input=True, confirmation_prompt=True, err=True)
            data[key], sources[key] = os.fsencode(typed), "the password"
        elif applies and key != layout.CA_CERTIFICATE:
            raise click.UsageError(f"this repository needs {flag}")
    if is_s3:
        data.update(_s3_variables())
    if problem := layout.secret_problem(url, data):
        for key, source in sources.items():
            problem = problem.replace(f'the key "{key}"', source)
        raise click.UsageError(problem.replace("missing or empty", "empty"))
    return data


def _s3_variables() -> dict[str, bytes]:
    from holdfast.api.features.backups.restic import layout

    data = {}
    for name in layout.S3_VARIABLES:
        if value := os.environ.get(name):
            data[name] = os.fsencode(value)
        elif name not in layout.OPTIONAL_KEYS:
            raise click.UsageError(f"an S3 repository needs the environment variable {name}")
    return data


def _read(path: Path, flag: str) -> bytes:
    try:
        with path.open("rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise click.UsageError(f"{flag}: {path}: {error.strerror}") from None
    if len(data) > FILE_BYTES_MAX:
        raise click.UsageError(f"{flag}: {path} is larger than {FILE_BYTES_MAX} bytes")
    return data


async def find(client: Client, url: str) -> BackupRepository | None:
    """Return the cluster's repository with this URL, or None."""
    existing: list[BackupRepository] = (await client.list(backups.REPOSITORIES)).objects
    return next((item for item in existing if item.spec.url.rstrip("/") == url.rstrip("/")), None)


async def add(
    client: Client, name: str, url: str, data: dict[str, bytes], *, read_only: bool
) -> None:
    """Add a repository, and wait until all its backups are listed. `data` is its Secret's.

    Raises ApiError. If the repository cannot be opened, the cluster is left as it was. Adding the
    same repository again only waits, so an interrupted command can be repeated. If it does not
    open with its present credentials, it gets these, provided that they work.
    """
    from holdfast.api.backups.v1.backups_pb2 import BackupRepository
    from holdfast.api.client import Write, WriteVerb

    if existing := await find(client, url):
        await _add_again(client, existing, name, data, read_only)
        return
    repository = BackupRepository()
    repository.metadata.name, repository.spec.url = name, url
    if read_only:
        repository.spec.readOnly = True
    reference = repository.spec.secretRef
    reference.namespace, reference.name = NAMESPACE, f"backup-repository-{name}"
    await client.create(backups.REPOSITORIES, repository, dry_run=True)  # for the clearest error
    writes = [Write(WriteVerb.CREATE, backups.REPOSITORIES, repository)]
    # `kubectl delete backuprepository` leaves the Secret behind.
    if not _holds(await _find_secret(client, NAMESPACE, reference.name), data):
        writes.insert(0, Write(WriteVerb.CREATE, "secrets", _new_secret(reference.name, data)))
    for outcome in await client.batch(writes, atomic=True):
        if outcome.error is not None:
            raise outcome.error
    try:
        await wait_until_ready(client, name)
    except ApiError as error:
        if error.reason is Reason.NOT_READY:
            await remove(client, name)
        raise


async def _add_again(
    client: Client, existing: BackupRepository, name: str, data: dict[str, bytes], read_only: bool
) -> None:
    reference, difference = existing.spec.secretRef, ""
    if existing.metadata.name != name:
        difference = "under that name"
    elif existing.spec.readOnly != read_only:
        difference = "as read-only" if existing.spec.readOnly else "as writable"
    elif _holds(secret := await _find_secret(client, reference.namespace, reference.name), data):
        await wait_until_ready(client, name)
    elif secret is None or backups.failed_condition(existing):
        await _replace_credentials(client, existing, data)
    else:
        difference = f"with other credentials, in the Secret {reference.namespace}/{reference.name}"
    if difference:
        message = f'repository "{existing.metadata.name}" has this URL and was added {difference}'
        raise ApiError(Reason.ALREADY_EXISTS, message)


async def _replace_credentials(
    client: Client, repository: BackupRepository, data: dict[str, bytes]
) -> None:
    """Try the credentials in a temporary Secret, so that wrong ones never overwrite a password."""
    name, reference = repository.metadata.name, repository.spec.secretRef
    final = reference.namespace, reference.name

    async def refer_to(namespace: str, secret: str) -> None:
        patch = {"spec": {"secretRef": {"namespace": namespace, "name": secret}}}
        await client.patch(backups.REPOSITORIES, name, "", "merge", json.dumps(patch).encode())

    trial = _new_secret("", data)
    trial.metadata.generateName = "backup-repository-"
    trial_name = (await client.create("secrets", trial)).metadata.name
    try:
        await refer_to(NAMESPACE, trial_name)
        await wait_until_ready(client, name)
        final, usual = (NAMESPACE, trial_name), f"backup-repository-{name}"
        # If another repository shares the Secret with the usual name, the temporary one stays.
        listed = (await client.list(backups.REPOSITORIES)).objects
        if all(item.spec.secretRef.name != usual for item in listed):
            if await _find_secret(client, NAMESPACE, usual):
                await client.update("secrets", _new_secret(usual, data))
            else:
                await client.create("secrets", _new_secret(usual, data))
            final = NAMESPACE, usual
    finally:
        if final != (NAMESPACE, trial_name):
            await refer_to(*final)
            await client.delete("secrets", trial_name, NAMESPACE)


def _new_secret(name: str, data: dict[str, bytes]) -> Secret:
    from holdfast.api.core.v1.core_pb2 import Secret

    secret = Secret(data=data)
    secret.metadata.name, secret.metadata.namespace = name, NAMESPACE
    secret.metadata.labels[LABEL] = "true"
    return secret


async def _find_secret(client: Client, namespace: str, name: str) -> Secret | None:
    with tolerating(Reason.NOT_FOUND):
        secret: Secret = await client.get("secrets", name, namespace)
        return secret
    return None


def _holds(secret: Secret | None, data: dict[str, bytes]) -> bool:
    """Return whether a Secret has this data. A typed password lacks the line end of a file's."""
    stored = {key: value.strip() for key, value in secret.data.items()} if secret else None
    return stored == {key: value.strip() for key, value in data.items()}


async def wait_until_ready(client: Client, name: str) -> None:
    """Wait until the leader has listed a repository. Raises ApiError, NOT_READY if it cannot."""
    async with StatusLine(f"opening repository {name}"):
        while True:
            repository = await client.get(backups.REPOSITORIES, name)
            ready = conditions.condition(repository.status.conditions, backups.READY)
            is_current = repository.status.observedGeneration >= repository.metadata.generation
            if ready is not None and is_current and ready.status == "True":
                break
            if ready is not None and is_current and ready.status == "False":
                raise ApiError(Reason.NOT_READY, ready.message)
            await asyncio.sleep(POLL_S)
    if ready.message:  # A restore might otherwise take an older backup unnoticed.
        session.warn(f'the repository "{name}" {ready.message}')


async def remove(client: Client, name: str) -> None:
    """Remove a repository, and the Secret that `add` created for it. Its data stays."""
    reference = (await client.delete(backups.REPOSITORIES, name)).spec.secretRef
    others = (await client.list(backups.REPOSITORIES)).objects
    if all(other.spec.secretRef != reference for other in others):
        fields = f"metadata.name={reference.name}"
        await client.delete_collection("secrets", reference.namespace, labels=LABEL, fields=fields)
