"""Moved to `tests.support.hollow_cluster`."""

from tests.support.hollow_cluster import *  # noqa: F403
from tests.support.hollow_cluster import HollowCluster as Cluster  # noqa: F401
from tests.support.hollow_cluster import hollow_cluster as cluster  # noqa: F401
