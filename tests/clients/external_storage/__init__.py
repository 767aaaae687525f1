"""Run Kubernetes' tests of storage drivers ("External Storage") on replicated volumes.

Each file in `drivers/` declares the capabilities of a StorageClass, and the suite derives its tests
from that. The test binary and its images are those of the conformance tests.
"""
