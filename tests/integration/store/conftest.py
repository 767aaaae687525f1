"""Fixtures for the tests of the storage engines."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

import pytest

from holdfast.control.store.etcd import election
from tests.support.etcd_servers import EtcdServers

_prefixes = (f"test-{n}" for n in itertools.count())


@pytest.fixture
def long_lease(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep an `EtcdEngine` in this process the leader even if the process stalls for seconds."""
    monkeypatch.setattr(election, "LEASE_S", 120)


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdServers]:
    """Yield one etcd for the whole module. Each test uses its own prefix."""
    servers = EtcdServers(tmp_path_factory.mktemp("etcd"))
    try:
        servers.start()
        yield servers
    finally:
        servers.stop()


@pytest.fixture
def address(servers: EtcdServers) -> str:
    """Return an etcd URL with a prefix that no other test uses."""
    return f"etcd://{servers.hosts}/{next(_prefixes)}"
