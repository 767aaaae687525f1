"""The kernel shows whether a server still owes its client an answer."""

import socket
import time

import pytest

from holdfast.system.netlink import tcp_requests
from tests.machines.claims import claim
from tests.machines.namespaces import Namespace

pytestmark = pytest.mark.integration


def _say(sender: socket.socket, receiver: socket.socket) -> None:
    time.sleep(0.03)  # The kernel counts in ticks of up to 10 ms.
    sender.sendall(b"x")
    assert receiver.recv(1) == b"x"
    time.sleep(0.03)


@pytest.mark.parametrize(
    ("family", "address"), [(socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")]
)
def test_only_a_recent_request_without_an_answer_counts(family, address):
    with claim() as directory:
        (pod := Namespace(directory.name, "pod")).make()
        with (
            pod.entered(),
            socket.create_server((address, 9000), family=family) as listener,
            socket.create_connection((address, 9000)) as client,
            listener.accept()[0] as server,
        ):
            assert not tcp_requests.has_unanswered(60)
            for _ in range(2):
                _say(client, server)
                assert tcp_requests.has_unanswered(60)
                assert not tcp_requests.has_unanswered(0.01)
                _say(server, client)
                assert not tcp_requests.has_unanswered(60)
