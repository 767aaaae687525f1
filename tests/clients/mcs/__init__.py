"""The conformance suite of the Multi-Cluster Services API, run on two clusters of real containers.

    python -m tests.clients.mcs [PATTERN]

Every spec must pass, whether it is required or optional.
"""
