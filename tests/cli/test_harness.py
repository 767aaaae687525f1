"""Test that a test cluster gets ports that stay free, and that it says why it could not start."""

import socket
from pathlib import Path

import pytest

from tests.support.hollow_cluster import hollow_cluster
from tests.support.ports import free_port, free_ports


def test_no_outgoing_connection_or_other_server_can_get_a_port():
    ephemeral_min = int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
    used = [port + offset for port in free_ports(100) for offset in (-1, 0, 1, 3)]
    assert len(set(used)) == len(used)
    assert max(used) < ephemeral_min


def test_a_port_whose_neighbour_is_taken_is_left_out():
    port = free_port()
    with socket.create_server(("127.0.0.1", port + 3)):
        assert port not in free_ports(2000)


def test_a_control_node_that_exits_fails_the_start_with_its_log(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        with (
            pytest.raises(AssertionError, match=rf"(?s)control exited with 1.*:{port}\b"),
            hollow_cluster(tmp_path, f"--peer-port={port}"),
        ):
            pass
