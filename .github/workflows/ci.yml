name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # .ci/run expects root on Debian, and Go for the CSI drivers and kubectl. The tests create
    # containers, cgroups, loop devices and network namespaces.
    container:
      image: golang:1.26-bookworm
      options: --privileged --init --cgroupns=host
      volumes:
        - /dev:/dev
        # containerd cannot keep its overlay mounts on the container's own overlay file system.
        - /tmp
        - /var/tmp
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The compatibility tests build the released commits.
          persist-credentials: false
      - name: Let root use the runner's clone
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
