"""The control node's side of `holdfast join` and `holdfast leave`.

It serves machines that have no administrator's credentials. It describes the cluster to the holder
of a join token, and drains and removes a node at its own request.
"""
