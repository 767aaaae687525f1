"""The network between nodes: the stages of its encryption, its measurement and its health.

Each netproxy publishes its public keys and broken paths in an annotation of its Node. This package
derives the ClusterNetwork's status from those reports, and each Node's stage of encryption from
that status. Admission gives a joining node its stage, and `node.agent.encryption_gate` holds
sandboxes back until the WireGuard device exists. `check network` reaches the proxies with tickets,
and `why` reads their reports.
"""
