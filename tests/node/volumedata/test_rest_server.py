"""Test what the agent's server for restic rejects without asking the leader."""

from aiohttp import ClientSession

from holdfast.node.features.backups import rest_server
from holdfast.node.features.backups.repository_link import RepositoryLink


async def test_it_needs_the_password_and_deletes_nothing() -> None:
    async with rest_server.serving(RepositoryLink()) as url, ClientSession() as client:
        async with client.get(f"http://{url.partition('@')[2]}config") as response:
            assert response.status == 401
        async with client.delete(f"{url.removeprefix('rest:')}config") as response:
            assert response.status == 403
