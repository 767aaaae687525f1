"""Prepare text for readers: shorten it, show its control characters and remove its secrets."""
