"""Federation: the leader's connections to the other members, Placements and multi-cluster Services."""
