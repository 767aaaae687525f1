"""The controller of the Multi-Cluster Services API (KEP-1645).

For each ServiceExport it writes an ExportedService, which the other members of the federation copy
(`control.features.federation.services`). From this cluster's export and the copies of the others,
it derives a ServiceImport, a Service and EndpointSlices. It reads only this cluster's cache, so it
keeps working, also in a new leader, while other members are silent and after the cluster has left.

Pure package: no I/O, clock or randomness.
"""
