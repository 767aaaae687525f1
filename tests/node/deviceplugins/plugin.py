"""A fake device plugin: a gRPC server on a Unix socket next to the agent's `kubelet.sock`."""
# ruff: noqa: N802 - gRPC's names

from __future__ import annotations

import asyncio
import contextlib

import grpc
import grpc.aio

from holdfast.api.deviceplugin.v1beta1 import deviceplugin_pb2 as wire
from holdfast.api.deviceplugin.v1beta1 import deviceplugin_pb2_grpc as calls
from holdfast.api.transport import servicers
from tests.support import grpcio

RESOURCE = "example.com/lamp"


class FakeDevicePlugin:
    """A plugin for the made-up devices `example.com/lamp`.

    `healthy` maps device IDs to their health. `prefers` lists the IDs that GetPreferredAllocation
    offers, in order. If `refuses` is set, Allocate fails with that message. `allocated` and
    `prepared` record the device IDs of the Allocate and PreStartContainer calls, respectively.
    """

    def __init__(self, directory, healthy, resource=RESOURCE, prefers=(), refuses=""):
        self.directory, self.resource = directory, resource
        self.healthy, self.prefers, self.allocate_error = dict(healthy), prefers, refuses
        self.allocated, self.prepared = [], []
        self.changed = asyncio.Condition()

    async def set(self, **healthy):
        """Set the health of the given devices."""
        async with self.changed:
            self.healthy.update(healthy)
            self.changed.notify_all()

    @contextlib.asynccontextmanager
    async def registered(self):
        """Serve the plugin and register it with the agent. Stop serving on exit."""
        async with grpc.aio.insecure_channel(f"unix:{self.directory}/kubelet.sock") as agent:
            await agent.channel_ready()  # A starting agent deletes the directory's sockets.
        handler = servicers.service_handler(wire, "DevicePlugin", self)
        server = grpc.aio.server(handlers=[grpcio.generic_handler(handler)])
        server.add_insecure_port(f"unix:{self.directory}/lamp.sock")
        await server.start()
        try:
            await register(self.directory, resource_name=self.resource)
            yield self
        finally:
            await server.stop(None)

    async def GetDevicePluginOptions(self, request, context):
        return wire.DevicePluginOptions(
            pre_start_required=True, get_preferred_allocation_available=bool(self.prefers)
        )

    async def ListAndWatch(self, request, context):
        while True:
            async with self.changed:
                devices = [
                    wire.Device(ID=name, health="Healthy" if is_healthy else "Unhealthy")
                    for name, is_healthy in self.healthy.items()
                ]
                yield wire.ListAndWatchResponse(devices=devices)
                await self.changed.wait()

    async def GetPreferredAllocation(self, request, context):
        reply = wire.PreferredAllocationResponse()
        for container in request.container_requests:
            ids = [name for name in self.prefers if name in container.available_deviceIDs]
            reply.container_responses.add(deviceIDs=ids[: container.allocation_size])
        return reply

    async def Allocate(self, request, context):
        if self.allocate_error:
            await context.abort(grpc.StatusCode.INTERNAL, self.allocate_error)
        reply = wire.AllocateResponse()
        for container in request.container_requests:
            self.allocated.append(tuple(container.devices_ids))
            response = reply.container_responses.add(
                envs={"LAMPS": ",".join(container.devices_ids)}
            )
            response.mounts.add(
                container_path="/lamp", host_path=str(self.directory), read_only=True
            )
            response.devices.add(
                container_path="/dev/lamp", host_path="/dev/null", permissions="rw"
            )
            response.annotations["example.com/lit"] = "yes"
        return reply

    async def PreStartContainer(self, request, context):
        self.prepared.append(tuple(request.devices_ids))
        return wire.PreStartContainerResponse()


async def register(directory, **fields):
    """Register a plugin at the agent's socket."""
    arguments = {"version": "v1beta1", "endpoint": "lamp.sock", "resource_name": RESOURCE, **fields}
    async with grpc.aio.insecure_channel(f"unix:{directory}/kubelet.sock") as channel:
        request = wire.RegisterRequest(**arguments)
        await calls.RegistrationStub(channel).Register(request, timeout=60, wait_for_ready=True)
