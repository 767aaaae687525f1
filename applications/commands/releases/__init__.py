"""Describe a project or a site, request its release, and show the progress and the result."""
