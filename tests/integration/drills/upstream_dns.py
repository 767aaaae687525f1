"""The DNS server in the machines' resolv.conf, which stands in for the internet's names.

It listens only in the namespace of the machines' bridge, and forwards nothing.
"""

from __future__ import annotations

import contextlib
import socket
import threading
from typing import Self

import dns.exception
import dns.message
import dns.name
import dns.rcode
import dns.rdatatype
import dns.rrset

from tests.machines.lans import Lan

ZONE = "outside.example."
"""Every name in it has the server's own address, and no other name exists."""
_POLL_S = 0.2


class UpstreamDns:
    """Serves UDP queries in a thread, for the duration of a `with` block."""

    def __init__(self, lan: Lan) -> None:
        self.address = lan.own_address
        self.is_answering = True
        """Set this to False to have it drop all queries."""
        self._lan = lan
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._serve, daemon=True)

    def __enter__(self) -> Self:
        self._socket = self._lan.namespace("lan").socket(socket.SOCK_DGRAM)
        self._socket.bind((self.address, 53))
        self._socket.settimeout(_POLL_S)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopped.set()
        self._thread.join()
        self._socket.close()

    def _serve(self) -> None:
        while not self._stopped.is_set():
            with contextlib.suppress(OSError, dns.exception.DNSException):
                wire, client = self._socket.recvfrom(4096)
                if self.is_answering:
                    self._socket.sendto(self._answer(dns.message.from_wire(wire)), client)

    def _answer(self, query: dns.message.Message) -> bytes:
        response = dns.message.make_response(query, recursion_available=True)
        for question in query.question:
            if not question.name.is_subdomain(dns.name.from_text(ZONE)):
                if question.name != dns.name.root:
                    response.set_rcode(dns.rcode.NXDOMAIN)
            elif question.rdtype == dns.rdatatype.A:
                response.answer.append(
                    dns.rrset.from_text(question.name, 5, "IN", "A", self.address)
                )
        return response.to_wire()
