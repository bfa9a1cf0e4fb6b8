name: tests

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 1 * * *"

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
        with:
          # `make upgrade` builds the last release from its commit.
          fetch-depth: 0
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: 25
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27"
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - run: rustup update stable
      # With micromamba, `make` gets nextest ready-made.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # The tests of networks and disks need root.
      - name: make test
        if: github.event_name != 'schedule'
        run: sudo --preserve-env env "PATH=$PATH" .ci/run
      - name: make test-long
        if: github.event_name == 'schedule'
        run: sudo --preserve-env env "PATH=$PATH" BATON_SKIPS_FAIL=1 make test-long
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: junit
          path: target/nextest/default/junit.xml

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
      - run: rustup update stable
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make advisories
