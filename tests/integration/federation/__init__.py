"""Federated clusters."""
