"""Build FederationMembers and reports for the tests of membership."""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from random import Random

from holdfast.api.federation.v1.federation_pb2 import FederationMember
from holdfast.api.rpc.v1.federation_pb2 import FederationReport
from holdfast.api.tls import keys
from holdfast.control.access.ca import CertificateAuthority, open_ca
from holdfast.control.features.federation import reports
from holdfast.control.features.federation.federation_tokens import signing_key

NAMES = ("eu", "us", "asia", "edge")
"""The cluster "edge" may not coordinate."""
NOW = 1_800_000_000.0
FEDERATION_ID = "f" * 32
ORIGINAL_ID = "original"
RESTORED_ID = "01a00000-0000-7000-8000-000000000000"


@cache
def authority(_name: str) -> CertificateAuthority:
    with tempfile.TemporaryDirectory() as directory:
        return open_ca(Path(directory), lambda: NOW, Random(1))


def member(name: str) -> FederationMember:
    """Return a valid member whose ranges are its own."""
    message, ca, index = FederationMember(), authority(name), NAMES.index(name)
    message.metadata.name = name
    spec = message.spec
    spec.endpoints.append(f"{name}.test:6445")
    spec.caCertificate = ca.pem.decode()
    spec.publicKey = keys.public_to_pem(signing_key(ca).public_key()).decode()
    spec.clusterID, spec.gracePeriodSeconds, spec.mayCoordinate = ORIGINAL_ID, 3, name != "edge"
    spec.podCIDRs.append(f"10.{index}.0.0/16")
    spec.serviceCIDRs.append(f"10.{100 + index}.0.0/16")
    return message


def stored(
    local: str, coordinator: str = "eu", epoch: int = 1, names: Sequence[str] = NAMES
) -> list[FederationMember]:
    """Return the objects in the cluster `local`."""
    members = [member(name) for name in names]
    own = members[names.index(local)].spec.membership
    own.federationID, own.coordinator, own.epoch = FEDERATION_ID, coordinator, epoch
    return members


def report(
    sender: str,
    coordinator: str = "eu",
    epoch: int = 1,
    names: Sequence[str] = NAMES,
    cluster_id: str = ORIGINAL_ID,
) -> FederationReport:
    """Return the report that `sender` would send."""
    return reports.report_of(stored(sender, coordinator, epoch, names), cluster_id)
