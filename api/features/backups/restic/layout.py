"""The restic repositories that make up a BackupRepository, and the keys of its Secret.

`URL/objects` holds the API objects, and `URL/volumes/NAMESPACE` the data of one namespace's
volumes. The user's password opens all of them. Nodes never get it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
import hmac
import re
from collections.abc import Mapping
from functools import lru_cache
from typing import NamedTuple

from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1.volume_tasks_pb2 import RepositoryAccess, VolumeTask
from holdfast.api.values import text_encoding

PASSWORD = "password"  # noqa: S105
S3_KEY_ID = "AWS_ACCESS_KEY_ID"
S3_SECRET_KEY = "AWS_SECRET_ACCESS_KEY"  # noqa: S105
S3_REGION = "AWS_DEFAULT_REGION"
S3_SESSION_TOKEN = "AWS_SESSION_TOKEN"  # noqa: S105
S3_VARIABLES = (S3_KEY_ID, S3_SECRET_KEY, S3_REGION, S3_SESSION_TOKEN)
CA_CERTIFICATE = "ca.crt"
SSH_KEY = "ssh-privatekey"
KNOWN_HOSTS = "known_hosts"
OPTIONAL_KEYS = (S3_REGION, S3_SESSION_TOKEN, CA_CERTIFICATE)
REST_URL = "rest-url"
"""A credential that no Secret supplies: a URL for restic, which messages must not show."""

URL_CHARACTERS_MAX = 1024
URL_FORMS = "an absolute path, sftp:USER@HOST:/PATH or s3:https://HOST/BUCKET"
_USER = r"(?P<user>[A-Za-z0-9_][A-Za-z0-9_.-]*)"
_HOST_NAME = r"[A-Za-z0-9][A-Za-z0-9.-]*"
_HOST_AND_PORT = rf"(?P<host>{_HOST_NAME}|\[[0-9A-Fa-f:]+\])(?::(?P<port>[0-9]{{1,5}}))?"
_SFTP = re.compile(rf"sftp:{_USER}@(?P<host>{_HOST_NAME}):(?P<port>)[^~].*")
_SFTP_URL = re.compile(rf"sftp://{_USER}@{_HOST_AND_PORT}/[^?#%]+")
_S3 = re.compile(rf"s3:(?:https?://)?{_HOST_AND_PORT}/[A-Za-z0-9][^?#%]*")


class SftpServer(NamedTuple):
    """Where ssh connects to."""

    user: str
    host: str
    port: int


def sftp_server(url: str) -> SftpServer | None:
    """Return the server of an SFTP repository, or None for any other URL."""
    match = _SFTP_URL.fullmatch(url) or _SFTP.fullmatch(url)
    if match is None:
        return None
    return SftpServer(match["user"], match["host"].strip("[]"), int(match["port"] or 22))


def url_problem(url: str) -> str:
    """Return why `url` cannot name a repository, or "". The text never repeats the URL."""
    if len(url) > URL_CHARACTERS_MAX:
        return f"must have at most {URL_CHARACTERS_MAX} characters"
    if not url.isprintable() or url != url.strip():
        return "must not contain control characters, or begin or end with a space"
    if re.match(r"(s3:(https?://)?[^/]*|sftp:(//)?[^/@]*:[^/@]*)@", url):
        return "must not contain credentials, which belong in the Secret"
    if ".." in url.split("/"):
        return 'must not contain ".."'
    is_directory = url.startswith("/") and url.strip("/")
    return "" if is_directory or sftp_server(url) or _S3.fullmatch(url) else f"must be {URL_FORMS}"


def secret_problem(url: str, secret_data: Mapping[str, bytes]) -> str:
    """Return what is wrong with the Secret of the repository at `url`, or ""."""
    for key in (PASSWORD, *_credential_keys(url)):
        value = secret_data.get(key, b"")
        if not value.strip() and key not in OPTIONAL_KEYS:
            return f'the key "{key}" is missing or empty'
        try:
            text = text_of(value)
        except ApiError as error:
            return f'the key "{key}" cannot be read: {error.message}'
        if key in S3_VARIABLES and not text.isprintable():
            return f'the key "{key}" contains a control character'
    return "" if text_of(secret_data[PASSWORD]) else f'the key "{PASSWORD}" is missing or empty'


def text_of(value: bytes) -> str:
    """Decode a value as restic decodes a password file. Raises ApiError."""
    return text_encoding.decode(value).strip()


def objects_access(url: str, secret_data: Mapping[str, bytes]) -> RepositoryAccess:
    """Return the access to the API objects. `secret_problem` must have accepted the Secret."""
    return RepositoryAccess(
        url=f"{url.rstrip('/')}/objects",
        password=text_of(secret_data[PASSWORD]),
        credentials={key: secret_data[key] for key in _credential_keys(url) if key in secret_data},
    )


def volumes_access(url: str, secret_data: Mapping[str, bytes], namespace: str) -> RepositoryAccess:
    """Return the access to the data of a namespace's volumes."""
    access = objects_access(url, secret_data)
    access.url = f"{url.rstrip('/')}/volumes/{namespace}"
    return access


def objects_beside(volumes: RepositoryAccess) -> tuple[RepositoryAccess, str]:
    """Return the access to the objects, and the namespace, for a result of `volumes_access`."""
    url, _, namespace = volumes.url.rpartition("/volumes/")
    access = RepositoryAccess(password=volumes.password, credentials=volumes.credentials)
    access.url = f"{url}/objects"
    return access, namespace


def task_access(task: VolumeTask) -> RepositoryAccess:
    """Return the access in a backup or restore task. It is empty for any other task."""
    return task.backup.repository if task.HasField("backup") else task.restore.repository


def task_password(access: RepositoryAccess, subject: str) -> str:
    """Return a password for a node, which is the same on every leader."""
    return hmac.digest(_stretch(access.password), subject.encode(), "sha256").hex()


@lru_cache(maxsize=64)
def _stretch(password: str) -> bytes:
    """Return the key for a password. This takes about 40 ms and 16 MiB.

    A node can test guesses of the user's password against the one that it gets, so each guess must
    be costly. The salt is fixed, because a repository can move to another URL.
    """
    salt = b"holdfast volumes"
    return hashlib.scrypt(password.encode(), salt=salt, n=1 << 14, r=8, p=1, dklen=32)


def _credential_keys(url: str) -> tuple[str, ...]:
    if url.startswith("s3:"):
        return (*S3_VARIABLES, CA_CERTIFICATE)
    return (SSH_KEY, KNOWN_HOSTS) if url.startswith("sftp:") else ()
