"""The reasons for which a test of the storage suite may be skipped.

Any other skip counts as a failure, because the suite ignores a misspelled capability.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re

LEFT_OUT = {
    r"Dynamic PV .* should not mount / map unused volumes": (
        "enters the host's mount namespace to list /var/lib/kubelet"
    ),
    r"\(default fs\).* with any volume data source": "needs the image of a volume populator",
    r"replicated.*Dynamic PV \(block volmode\).* single volume from pods on different node": (
        "needs a ReadWriteMany block device"
    ),
}
"""The tests that are not run, as patterns of their names for both Python and Go."""

_SELF_SKIPPED = {
    r'volume type "(InlineVolume|PreprovisionedPV)"': "is only for Kubernetes' in-tree drivers",
    r"support ntfs": "is only for Windows",
    r"No SSH Key": "stops the kubelet over SSH",
    r"raw block volumes cannot be read-only|Block volumes do not support mount options"
    r"|not valid for Block volume mode|Test for Block volumes is not implemented"
    r"|multiple PV mount test for block mode|should be covered by block volume case"
    r"|Multiple generic ephemeral volumes with immediate binding"
    r"|filesystem volmode.* restored snapshot .*does not support snapshots"
    r"|volume type \S+ is (not )?ephemeral": "skips itself with every driver",
    r"shared\W.*(support (ext4|xfs|Block|block)|provide raw block)": (
        "needs a block device, ext4 or XFS, which a shared volume is not"
    ),
    r"replicated\W.*ROX access mode": "needs a ReadOnlyMany copy of a ReadWriteOnce volume",
    r"CSIInlineVolume|support ext3|topology|storage capacity|SELinuxMount"
    r"|VolumeAttributesClass|volume modify|group snapshot|snapshot metadata": (
        "needs a capability that the driver does not have"
    ),
    r"volume limits": "belongs to a pair that mounts a node's limit of 100 volumes",
    r"performance test options": "needs a target for the rate of provisioning",
}
"""The tests that skip themselves, as patterns of their names followed by their messages."""


def reason_for(name: str, message: str) -> str | None:
    """Return why a test was skipped, or None if it should have run.

    `message` is empty unless the test skipped itself.
    """
    reasons, text = (_SELF_SKIPPED, f"{name}: {message}") if message else (LEFT_OUT, name)
    return next((reason for pattern, reason in reasons.items() if re.search(pattern, text)), None)
