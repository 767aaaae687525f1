"""The controllers of Services' addresses: `showing` has an IPAddress for each that is taken,
`retiring` lets go of ServiceCIDRs. The registry gives them out and needs neither. Pure package.
"""

from holdfast.control.controllers.addresses.retiring import CidrRetirement
from holdfast.control.controllers.addresses.showing import ShownAddresses

__all__ = ["CidrRetirement", "ShownAddresses"]
