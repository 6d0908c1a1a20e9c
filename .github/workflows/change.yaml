name: Each change
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
env:
  # In a container, the checkout belongs to another user.
  GIT_CONFIG_COUNT: 1
  GIT_CONFIG_KEY_0: safe.directory
  GIT_CONFIG_VALUE_0: "*"
jobs:
  unit:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: make check unit
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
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
      - run: .ci/run
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: test-logs
          path: build/test-logs
          if-no-files-found: ignore
