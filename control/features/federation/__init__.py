"""Federation: membership, Placements and multi-cluster Services.

Every member's leader reads from the other members, and writes only into its own cluster.
"""
