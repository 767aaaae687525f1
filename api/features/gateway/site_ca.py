"""The names of the Secret in which a cluster keeps the issuer cluster-ca for its backups.

Pure module: no I/O, clock or randomness.
"""

NAMESPACE, NAME = "kube-system", "holdfast-cluster-ca"
TYPE = "holdfast.dev/cluster-ca"
STANDS_FOR = "holdfast.dev/stands-for"
"""Its annotation: the SHA-256 of the cluster's own CA, with which a rotation retires it.

A restore removes the annotation, and the new cluster then adopts the Secret.
"""
