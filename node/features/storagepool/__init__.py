"""Has the storage daemon started once the cluster has a pool."""
