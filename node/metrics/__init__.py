"""The node's Prometheus metrics, under the names that the kubelet and cAdvisor use.

`exporter` answers the control plane's requests for them, and `relay` passes connections from the
kubelet port to the leader. Nothing is measured until the node is scraped.
"""
