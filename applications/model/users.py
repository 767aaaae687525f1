"""Tell the numbers in a service's `user` from names, which only its image can resolve.

Pure module: no I/O, clock or randomness.
"""

import re

ID = "(?:1?[0-9]|20)?[0-9]{1,8}"
"""The pattern of a user's or a group's number."""
_NUMERIC_USER = re.compile(rf"({ID}|root)?(?::({ID}|root)?)?")


def has_named_user(user: str) -> bool:
    """Return whether a service's `user` must be looked up in its image."""
    return not _NUMERIC_USER.fullmatch(user)
