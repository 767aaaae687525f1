"""Provides the credentials of the gateway that runs on this node."""
