"""Aggregated APIs at the gateway: `requests` says what is asked, `forwarding` judges it and hands
it on, `listing` puts such APIs among our own in discovery.
"""
