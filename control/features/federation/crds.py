"""The CRDs that a cluster installs when it first joins a federation."""

from holdfast.api.features.federation import multicluster
from holdfast.control.registry.shipped_crds import CrdBundle

MCS_API = CrdBundle(multicluster.GROUP, "mcs_api")
