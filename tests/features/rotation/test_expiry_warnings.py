"""Nothing expires, and no rotation stalls, without a warning."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from random import Random

import pytest

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.rpc.v1.rotation_pb2 import ListCredentialsReply
from holdfast.api.tls import expiry
from holdfast.cli import session
from holdfast.cli.output import problems
from holdfast.control.access.ca import CertificateLifetimes, open_ca
from holdfast.control.features.rotation import health
from tests.features.rotation.clusters import admin, new_config, running

DAY_S = 86400


def reasons(reply: ListCredentialsReply, now: float) -> list[str]:
    return [
        item.reason for found in health.diagnose(reply, now).values() for item in found.problems
    ]


async def test_the_ca_is_a_problem_in_its_last_year(tmp_path: Path) -> None:
    config = new_config(tmp_path)
    open_ca(config.data_dir, time.time, Random(1), CertificateLifetimes(ca_s=300 * DAY_S))
    async with running(config), Client.connect(admin(config)) as client:
        assert "holdfast cluster rotate-ca" in str(await problems.request_problems(client, ""))


def test_users_and_stalled_rotations_are_problems() -> None:
    reply = ListCredentialsReply()
    reply.credentials.add(kind="user", name="holdfast-admin", expires_soon=True)
    rotation = reply.rotations.add(key="ca", phase="Overlapping", overlap_s=DAY_S)
    rotation.waits.add(reason="pods", step="replace them")
    assert reasons(reply, DAY_S) == []
    reply.credentials.add(kind="user", name="jane", expires_soon=True)
    assert reasons(reply, 2 * DAY_S) == ["CertificateExpiring", "RotationStalled"]


@pytest.mark.parametrize(
    ("age_days", "warning"), [(300, ""), (340, "expires on"), (400, "expired on")]
)
def test_the_command_line_warns_of_its_own_certificate(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], age_days: int, warning: str
) -> None:
    ca = open_ca(tmp_path, lambda: time.time() - age_days * DAY_S, Random(1))
    kubeconfig.write(file := tmp_path / "config", kubeconfig.ours(ca.admin(["127.0.0.1:1"]), ""))
    session.run(session.ClusterTarget(str(file), None, None), lambda _client: asyncio.sleep(0))
    printed = capsys.readouterr().err
    assert warning in printed and bool(printed) == bool(warning)


def test_dates_are_read_on_both_sides_of_2050(tmp_path: Path) -> None:
    certificate = open_ca(tmp_path, lambda: 2.5e9, Random(1)).certificate
    assert expiry.validity(certificate.pem) == (certificate.not_before, certificate.not_after)
    assert expiry.validity(b"") is expiry.validity(b"-----x-----?") is None
