name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}

jobs:
  suites:
    strategy:
      fail-fast: false
      matrix:
        shard: [1/6, 2/6, 3/6, 4/6, 5/6, 6/6]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # The container is that of ci.yml.
    container:
      image: golang:1.26-bookworm
      options: --privileged --init --cgroupns=host
      volumes:
        - /dev:/dev
        - /tmp
        - /var/tmp
        - /var/cache/holdfast # The machines' images are the lower layers of overlay mounts.
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The upgrade tests build the released commits.
          persist-credentials: false
      - name: Let root use the runner's clone
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - name: Install micromamba, with which the tests get helm and SeaweedFS
        uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: bin/test --long --nightly --shard ${{ matrix.shard }}
        timeout-minutes: 345 # It leaves time to save the results of the finished suites.
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v4
        with:
          name: results-${{ strategy.job-index }}
          path: tests/suite-results.json
      - if: ${{ failure() }}
        uses: actions/upload-artifact@v4
        with:
          name: reports-${{ strategy.job-index }}
          path: |
            *-report/
            machine-journals/
          if-no-files-found: ignore

  record:
    needs: suites
    if: ${{ !cancelled() }}
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: actions/download-artifact@v4
        with:
          pattern: results-*
          path: build/shards
      - run: bin/test --long --merge build/shards/*/suite-results.json
      - name: Commit the results
        run: |
          git diff --quiet && exit
          git config user.name 'github-actions[bot]'
          git config user.email 'github-actions[bot]@users.noreply.github.com'
          git commit --all --message 'Record the nightly run'
          git pull --rebase origin "$GITHUB_REF_NAME"
          git push origin "HEAD:$GITHUB_REF_NAME"
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v4
        with:
          name: test-results
          path: build/test-results.md
