"""Netlink messages and notifications, which netproxy and the node agent share."""
