"""Build the Debian package: one file for each architecture, for all supported distributions.

It installs /usr/bin/holdfast, and a release in /usr/lib/holdfast that runs from any directory:

    manifest.json       see `holdfast.system.packages.package_files`
    bin/holdfast        the command line
    bin/python3         a link to `python3`, whose directory Python takes as its prefix
    python3._pth        the module search path; it also makes Python ignore its environment
    lib/python3.11/     the standard library, and site-packages with Holdfast and its dependencies
    libexec/            HAProxy, restic, busybox and wg, for machines that lack a usable one
    licenses/           the copyright files and versions of what comes from Debian 12

HAProxy is Debian 13's build with private libraries, as the module `haproxy` describes. Python and
the other programs are Debian 12's builds. They use the machine's OpenSSL, SQLite and CA
certificates, which therefore get the distribution's security updates. The package has no units and
no maintainer scripts, so installing or removing it does not touch a running cluster.

Debian 12's builds need only glibc 2.35, and are those that the tests run. conda-forge's Python
lacks `os.memfd_create`, and has an OpenSSL that the distribution would not update. The versions are
not pinned, because Debian's mirrors drop superseded ones, but are part of the release's digest.
"""
