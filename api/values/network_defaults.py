"""The cluster's default address ranges, shared by all programs so that their flags agree.

The Ansible role repeats these values, because it cannot import them.

Pure module: no I/O, clock or randomness.
"""

POD_CIDR = "10.244.0.0/16"
SERVICE_CIDR = "10.96.0.0/16"
CLUSTER_DNS_IP = "10.96.0.10"
"""The address of the cluster DNS server: the network address of `SERVICE_CIDR` plus 10."""
NODE_PORT_MIN, NODE_PORT_MAX = 30000, 32767
