"""What node agents and control nodes share to keep a day of usage history.

`rings` holds the measurements, and `files` saves them across restarts.
"""
