name: Long tests
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
env:
  # In a container, the checkout belongs to another user.
  GIT_CONFIG_COUNT: 1
  GIT_CONFIG_KEY_0: safe.directory
  GIT_CONFIG_VALUE_0: "*"
jobs:
  # A job may take six hours, so `make verify-release` is split.
  verify:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { target: verify, only: "" }
          - { target: verify-release, only: "release/install/**" }
          - { target: verify-release, only: "vm/**" }
          - { target: verify-release, only: "!release/install/** !vm/**" }
    runs-on: ubuntu-24.04
    container:
      image: node:26-bookworm
      # Nodes need namespaces, cgroups, and folders that are not on overlayfs themselves.
      options: --privileged --init --cgroupns=host
      volumes: [/tmp, /var/lib/tswarm-test, "/lib/modules:/lib/modules:ro"]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # Tests of upgrades build earlier commits.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: make ${{ matrix.target }}
        env:
          ONLY: ${{ matrix.only }}
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: logs-${{ strategy.job-index }}
          path: build/test-logs
          if-no-files-found: ignore
