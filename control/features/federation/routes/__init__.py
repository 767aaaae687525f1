"""Routes between federated clusters: the leader mirrors the other members' Nodes as PeerNodes."""
