"""The control node's part: admit releases, carry them out, and serve the dashboard's forms.

`controllers` is the only code that writes an application's objects for a release.
"""
