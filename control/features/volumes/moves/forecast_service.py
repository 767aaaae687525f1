"""The gRPC service VolumeMoves. It loads the rules of moves only when a drain first asks."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.volumes.moves import FORECAST_MAX, SERVICE
from holdfast.api.rpc.v1 import move_forecasts_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.access.authorization import authorize
from holdfast.control.rpc.interceptors import leader_only, unary
from holdfast.system.process import imports

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.control.cluster.manager import ControlManager, RpcGuards


def handlers(manager: ControlManager, rpc: RpcGuards) -> Iterator[ServiceHandler]:
    """Yield the handler to register with the gRPC server."""

    async def forecast(request: wire.MoveForecastRequest, caller: Identity) -> wire.MoveForecast:
        if max(len(request.nodes), len(request.claims)) > FORECAST_MAX:
            text = f"nodes and claims may each hold at most {FORECAST_MAX} names"
            raise ApiError(Reason.BAD_REQUEST, text)
        authorize(caller, "list", "pods", view=manager.cache)
        await imports.preload("holdfast.control.features.volumes.moves.forecast")
        from holdfast.control.features.volumes.moves.forecast import MovePlanner

        planner = MovePlanner(manager.cache, request, caller, manager.new_rng())
        return await planner.plan(manager.planner.node_table())

    guarded = leader_only(rpc.require, forecast)
    handler = unary("VolumeMoves/Forecast", rpc.authenticate, wire.MoveForecastRequest, guarded)
    yield ServiceHandler(SERVICE, {"Forecast": handler})
