"""The Backups service, which lists, reads and verifies the backups in restic repositories."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

from holdfast.api.backups.v1.backups_pb2 import BackupSpec
from holdfast.api.rpc.v1 import backups_pb2 as wire
from holdfast.api.transport.handlers import MethodHandler, ServiceHandler
from holdfast.control.features.backups.team_backups import TeamBackups
from holdfast.control.rpc.interceptors import (
    Authenticate,
    flow_controlled,
    leader_only,
    streaming_handler,
    unary,
)

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.api.identity import Identity
    from holdfast.control.cache import Cache
    from holdfast.control.features.backups.reader import RepositoryReader
    from holdfast.control.registry import Registry
    from holdfast.control.verbs.flowcontrol.controller import FlowController
    from holdfast.control.verbs.verbs import RequireLeader

NAME = "holdfast.api.rpc.v1.Backups"


class RepositoryBackupsService:
    """Implements holdfast.api.rpc.v1.Backups. `work_dir` is restic's."""

    def __init__(
        self, cache: Cache, registry: Registry, work_dir: Path, clock: Callable[[], float]
    ) -> None:
        self._arguments = cache, registry, work_dir, clock
        self._teams = TeamBackups(cache, registry)

    @cached_property
    def _reader(self) -> RepositoryReader:
        from holdfast.control.features.backups.reader import (
            RepositoryReader,  # Many clusters never need it.
        )

        return RepositoryReader(*self._arguments)

    def handler(
        self, authenticate: Authenticate, require: RequireLeader, flow_control: FlowController
    ) -> ServiceHandler:
        """Return the handler to register with the gRPC server.

        A call holds its seat only until its first reply, so a slow reader holds none.
        """

        def method(
            name: str,
            request_type: type[Message],
            replies: Callable[[Any, Identity], AsyncGenerator[Message, None]],
        ) -> MethodHandler:
            async def stream(request: Any, caller: Identity, _: object) -> AsyncIterator[bytes]:
                await require()
                with (
                    flow_control.acquire_long_running(caller),
                    await flow_control.acquire(caller) as seat,
                ):
                    async with aclosing(replies(request, caller)) as messages:
                        async for message in messages:
                            seat.release()
                            yield message.SerializeToString()

            return streaming_handler(f"Backups/{name}", authenticate, request_type, stream)

        def for_team(
            name: str, request_type: type[Message], call: Callable[[Any, Identity], Awaitable[Any]]
        ) -> MethodHandler:
            guarded = flow_controlled(flow_control, leader_only(require, call))
            return unary(f"Backups/{name}", authenticate, request_type, guarded)

        teams = self._teams
        methods = {
            "CreateForTeam": for_team("CreateForTeam", BackupSpec, teams.create),
            "CreateForCopy": for_team("CreateForCopy", BackupSpec, teams.create_for_copy),
            "SetTeamSchedule": for_team(
                "SetTeamSchedule", wire.TeamScheduleChange, teams.set_schedule
            ),
            "GetTeamSchedule": for_team(
                "GetTeamSchedule", wire.TeamScheduleRequest, teams.get_schedule
            ),
            "DeleteTeamSchedule": for_team(
                "DeleteTeamSchedule", wire.TeamScheduleRequest, teams.delete_schedule
            ),
            "List": method(
                "List", wire.BackupListRequest, lambda *call: self._reader.list_backups(*call)
            ),
            "ReadObjects": method(
                "ReadObjects",
                wire.BackupObjectsRequest,
                lambda *call: self._reader.read_objects(*call),
            ),
            "Verify": method(
                "Verify", wire.BackupVerifyRequest, lambda *call: self._reader.verify(*call)
            ),
        }
        return ServiceHandler(NAME, methods)
