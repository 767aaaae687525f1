"""Carries out Operations on the leader, at most once in each pod.

`controller` decides whose turn it is, and claims a pod by writing the result Running. `dispatcher`
acts only on committed claims, and asks the pod's node for the result. The node records the
start on its disk before it acts, so a request can be repeated by any leader.

What the nodes do is in `holdfast.node.features.operations`.
"""
