"""Copies the other members' ExportedServices into this cluster.

Everything else about multi-cluster Services is derived from these copies, by the controller in
`control.features.federation.multicluster`.
"""
