"""Defaulting and validation of built-in kinds, one module for each family of kinds.

The declarations in `holdfast.api.builtin` refer to these functions. They look only at the object
itself; checks that need other objects belong to the registry.

A module is imported when it is first read as an attribute, as in `rules.jobs`, so that a program
that only looks up kinds loads no validation code and no schemas.

Pure package: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.objects.rules import (  # noqa: F401
        addresses,
        apiservices,
        certificate_requests,
        classes,
        cluster,
        configs,
        csi,
        disruption_budgets,
        endpoints,
        flow_schemas,
        hpa,
        jobs,
        limit_ranges,
        network_policies,
        priority_levels,
        rbac,
        resource_quotas,
        services,
        storage,
        workloads,
    )
else:

    def __getattr__(name: str) -> object:
        import importlib.util

        if importlib.util.find_spec(f"{__name__}.{name}") is None:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return importlib.import_module(f"{__name__}.{name}")
