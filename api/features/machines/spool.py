"""The directory through which a program passes requests to its machine's executor.

The program creates the request's file, which makes systemd start the executor. The executor writes
the journal, and deletes the request only after the journal says that it has ended. Both files hold
protobuf messages, because an upgrade has one release read what another has written.

All methods block, and raise OSError.
"""

from __future__ import annotations

from pathlib import Path
from typing import TypeVar

from google.protobuf.message import DecodeError, Message

from holdfast.api.machines.v1.machines_pb2 import MachineRequest
from holdfast.api.rpc.v1.machine_reports_pb2 import ExecutorJournal
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability

_Message = TypeVar("_Message", bound=Message)


class RequestSpool:
    """The files in `directory`, which is /var/lib/holdfast/machine on an installed machine."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._request = directory / "requests" / "next"
        self._journal = directory / "journal"

    def has_executor(self) -> bool:
        """Return whether the executor's path unit has created the directory that it watches."""
        return self._request.parent.is_dir()

    def submit(self, request: MachineRequest) -> None:
        """Pass a request on, unless it has ended or the executor is busy."""
        if not self._request.exists() and request.id not in self.journal().finished_ids:
            atomic_files.write(self._request, request.SerializeToString(), Durability.NEW)

    def request(self) -> MachineRequest:
        """Return the waiting request, which has no ID if it is missing or damaged."""
        return _read(self._request, MachineRequest)

    def clear(self) -> None:
        """Delete the request, and any stray file that would start the executor again."""
        for path in list(self._request.parent.glob("[!.]*")):
            path.unlink()

    def journal(self) -> ExecutorJournal:
        """Return the journal, which is empty if it is missing or damaged."""
        return _read(self._journal, ExecutorJournal)

    def save(self, journal: ExecutorJournal) -> None:
        """Replace the journal durably."""
        atomic_files.write(self._journal, journal.SerializeToString(), Durability.NEW)


def _read(path: Path, message_type: type[_Message]) -> _Message:
    try:
        return message_type.FromString(path.read_bytes())
    except (FileNotFoundError, DecodeError):
        return message_type()
