"""Build an installation bundle: one file that installs Holdfast, with or without internet access.

`bin/bundle` writes a tar archive named holdfast-RELEASE[-DISTRIBUTION-ARCHITECTURE].tar:

    manifest.json       the release and the required system packages; for an offline bundle also
                        the distribution, architecture and Python version
    requirements.txt    input for `pip install -r`: Holdfast and its locked dependencies, by hash
    wheels/             Holdfast's wheel; for an offline bundle also all of its dependencies
    debs/               for an offline bundle, an apt repository with the system packages and
                        their dependencies, whose hashes apt verifies

RELEASE is the version plus a digest of the wheels, so different builds never share a name. To
install into the virtual environment V, unpack the archive into DIR and run there:

    apt-get install --no-install-recommends PACKAGES    with `deb [trusted=yes] file:DIR/debs ./`
    V/bin/pip install -r requirements.txt
"""


class BundleError(Exception):
    """The bundle cannot be built. The message says why, and what to do about it."""
