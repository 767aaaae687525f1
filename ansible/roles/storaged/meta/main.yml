---
galaxy_info:
  author: The Holdfast maintainers
  description: Installs the storage daemon, which serves replicated volumes with Ceph
  license: Apache-2.0
  min_ansible_version: "2.16"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
    - name: Ubuntu
      versions: [jammy, noble]
dependencies:
  - role: holdfast.cluster.holdfast
