"""The names of multi-cluster Services, and the nodes of the other members."""
