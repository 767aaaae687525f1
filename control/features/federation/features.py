"""The features that run in the leader while its cluster is a member of a federation.

This module is imported only when the cluster is a member, so that other clusters load none of them.
"""

from __future__ import annotations

from holdfast.control.features.federation.peers import FederationFeature
from holdfast.control.features.federation.placement import feature as placement
from holdfast.control.features.federation.routes import mirror as routes
from holdfast.control.features.federation.services import watcher as services

FEATURES: list[FederationFeature] = [placement.FEATURE, routes.FEATURE, services.FEATURE]
