"""Aggregated APIs at the gateway: `forwarding` judges a request and hands it on, `listing` puts
such APIs among our own in discovery.
"""
