"""Keeps the StoragePool, and gives each node its part in it."""
