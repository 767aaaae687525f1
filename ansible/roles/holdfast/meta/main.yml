---
galaxy_info:
  author: The Holdfast maintainers
  description: Installs Holdfast's Debian package and calls its commands
  license: Apache-2.0
  min_ansible_version: "2.16"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
    - name: Ubuntu
      versions: [jammy, noble]
dependencies: []
