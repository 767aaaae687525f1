"""Real S3 and SFTP servers for the tests of backups."""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from minio.credentials import AssumeRoleProvider

from tests.clients import conda
from tests.support.ports import free_ports
from tests.support.waiting import until

S3_CREDENTIALS = {"AWS_ACCESS_KEY_ID": b"tester", "AWS_SECRET_ACCESS_KEY": b"s3-secret-of-the-test"}
START_S = 120
_ROLE = "arn:aws:iam::role/backup"
_TRUST = {"Effect": "Allow", "Principal": "*", "Action": ["sts:AssumeRole"]}
_RIGHTS = {"Effect": "Allow", "Action": ["s3:*"], "Resource": ["*"]}
_IAM = {
    "sts": {
        "tokenDuration": "1h",
        "maxSessionLength": "12h",
        "issuer": "t",
        "signingKey": "a" * 44,
    },
    "policies": [{"name": "all", "document": {"Version": "2012-10-17", "Statement": [_RIGHTS]}}],
    "roles": [
        {
            "roleName": "backup",
            "roleArn": _ROLE,
            "attachedPolicies": ["all"],
            "trustPolicy": {"Version": "2012-10-17", "Statement": [_TRUST]},
        }
    ],
}


class Storage(NamedTuple):
    """The URL of a place for repositories, and the keys that their Secret needs."""

    url: str
    credentials: dict[str, bytes]


@contextlib.contextmanager
def s3_server(
    directory: Path,
    address: str = "127.0.0.1",
    launcher: Sequence[str] = (),
    *,
    temporary: bool = False,
) -> Iterator[Storage]:
    """Run SeaweedFS on `address`. `launcher` can enter a network namespace.

    With `temporary`, the credentials come from its STS, and work only with their session token.
    """
    directory.mkdir()
    key_id, secret_key = (value.decode() for value in S3_CREDENTIALS.values())
    identity = {
        "name": "tester",
        "credentials": [{"accessKey": key_id, "secretKey": secret_key}],
        "actions": ["Admin", "Read", "Write", "List"],
    }
    (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
    parts = ("master", "volume", "filer", "s3")
    flags = [f"-{part}.port{kind}" for part in parts for kind in ("", ".grpc")]
    ports = dict(zip(flags, free_ports(len(flags)), strict=True))
    argv = [
        *(*launcher, conda.program("weed"), "server", "-s3", f"-dir={directory}", f"-ip={address}"),
        *(f"{flag}={port}" for flag, port in ports.items()),
        *("-s3.config=s3.json", "-s3.port.iceberg=0", "-master.telemetry=false"),
        *("-volume.max=64", "-master.volumeSizeLimitMB=256"),
        *("-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"),
    ]
    if temporary:
        (directory / "iam.json").write_text(json.dumps(_IAM))
        argv.append("-s3.iam.config=iam.json")
    server = f"http://{address}:{ports['-s3.port']}"
    upload = ("--form", "file=@s3.json", f"http://{address}:{ports['-filer.port']}/probe/")

    def succeeds(*arguments: str) -> bool:
        curl = (*launcher, "curl", "--noproxy", "*", "-sfm5", *arguments)
        return not subprocess.run(curl, cwd=directory, capture_output=True, check=False).returncode

    with _running(argv, directory):
        until(lambda: succeeds(f"{server}/healthz") and succeeds(*upload), "SeaweedFS", START_S)
        yield Storage(
            f"s3:{server}/backups/cluster", _assume_role(server) if temporary else S3_CREDENTIALS
        )


def _assume_role(server: str) -> dict[str, bytes]:
    key_id, secret_key = (value.decode() for value in S3_CREDENTIALS.values())
    session = AssumeRoleProvider(
        sts_endpoint=server,
        access_key=key_id,
        secret_key=secret_key,
        region="us-east-1",
        role_arn=_ROLE,
        role_session_name="test",
    ).retrieve()
    return {
        "AWS_ACCESS_KEY_ID": session.access_key.encode(),
        "AWS_SECRET_ACCESS_KEY": session.secret_key.encode(),
        "AWS_SESSION_TOKEN": (session.session_token or "").encode(),
    }


@contextlib.contextmanager
def sftp_server(directory: Path) -> Iterator[Storage]:
    """Run sshd on loopback. It accepts one new key, and serves only SFTP."""
    directory.mkdir()
    for name in ("host", "user"):
        keygen = ("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(directory / name))
        subprocess.run(keygen, check=True)
    (port,) = free_ports(1)
    (directory / "sshd_config").write_text(
        f"ListenAddress 127.0.0.1:{port}\nHostKey {directory}/host\nPidFile {directory}/pid\n"
        f"AuthorizedKeysFile {directory}/user.pub\nStrictModes no\nUsePAM yes\n"
        "AuthenticationMethods publickey\nSubsystem sftp internal-sftp\n"
        "ForceCommand internal-sftp\nDisableForwarding yes\n"
    )
    Path("/run/sshd").mkdir(exist_ok=True)
    credentials = {
        "ssh-privatekey": (directory / "user").read_bytes(),
        "known_hosts": f"[127.0.0.1]:{port} ".encode() + (directory / "host.pub").read_bytes(),
    }
    with _running(("/usr/sbin/sshd", "-De", "-f", str(directory / "sshd_config")), directory):
        until((directory / "pid").exists, "sshd", START_S)
        yield Storage(f"sftp://root@127.0.0.1:{port}/{directory}/backups", credentials)


@contextlib.contextmanager
def _running(argv: Sequence[str], directory: Path) -> Iterator[None]:
    with (directory / "log").open("wb") as log:
        server = subprocess.Popen(argv, cwd=directory, stdout=log, stderr=log)
    try:
        yield
    finally:
        server.kill()
        server.wait()
