"""Merge aggregated APIs with the local ones for discovery, ordered by APIService priority."""

from __future__ import annotations

from urllib.parse import quote

from holdfast.api.crd.definitions import version_priority
from holdfast.api.objects.rules.apiservices import RESOURCE
from holdfast.control import apiservice_status
from holdfast.control.aggregation import autoregister
from holdfast.control.aggregation.backends import api_root
from holdfast.control.aggregation.catalog import DiscoveryCatalog
from holdfast.control.cache import Cache
from holdfast.control.rest.nonresource import discovery


class ApiList:
    """Lists APIs from the cache and the discovery catalog, without calling any server."""

    def __init__(self, cache: Cache, catalog: DiscoveryCatalog) -> None:
        self._cache = cache
        self._catalog = catalog

    def apis(self, custom_kinds: discovery.CustomKinds) -> discovery.Apis:
        """Return all local and aggregated APIs, in order of priority."""
        all_apis = dict(discovery.local_apis(custom_kinds))
        priorities = {key: autoregister.default_priorities(*key) for key in all_apis}
        for entry in self._cache.list(RESOURCE):
            spec = entry.message.spec
            key = (spec.group, spec.version)
            priorities[key] = (spec.groupPriorityMinimum, spec.versionPriority)
            if spec.HasField("service"):
                result = self._catalog.available_result(entry.message)
                all_apis[key] = None if result is None else result.resources
        group_priorities: dict[str, int] = {}
        for (group, _), (priority, _) in priorities.items():
            group_priorities[group] = max(priority, group_priorities.get(group, 0))
        # The sorts are stable: groups go by priority and then name, and each group's versions by
        # their own priority.
        order = sorted(
            all_apis, key=lambda key: (priorities[key][1], version_priority(key[1])), reverse=True
        )
        order.sort(key=lambda key: (-group_priorities[key[0]], key[0]))
        return {key: all_apis[key] for key in order}

    def schemas(self) -> tuple[tuple[str, str | None], ...]:
        """Return each aggregated API's path below /openapi/v3/, with the hash of its document.

        The hash is None if no document is known.
        """
        hashes = []
        for api_service in apiservice_status.list_aggregated(self._cache):
            result = self._catalog.available_result(api_service)
            schema = None if result is None else result.schema
            schema_hash = None if schema is None else quote(schema, safe="")
            hashes.append((api_root(api_service.spec).removeprefix("/"), schema_hash))
        return tuple(hashes)
