"""The files in a control node's data directory through which it and `holdfast repair` talk.

Pure module: no I/O, clock or randomness.
"""

DAMAGE_NOTE = "damaged.txt"
"""The control node writes here why it cannot go on with its data, and deletes that once it can."""
PEER_HINTS = "peer-hints.txt"
"""IP addresses, one on each line, at which a control node without a leader looks for the others."""
PEER_HINTS_MAX = 18
IMAGES = "images"
"""The directory of the stored images. Backup files lack them, so a restore must leave it alone."""
