name: Weekly

on:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  suite:
    strategy:
      fail-fast: false
      matrix:
        target:
          - test-long
          - test-other-pythons
          - rolling-upgrade
          - campaign
          - chaos
          - fuzz
          - audit
          - http-clients
          - redis-py
          - applications
          - mount-pjdfstest
          - mount-fsx
    runs-on: ubuntu-24.04
    # As root on Debian, make installs what the tests need. They mount file systems and create network namespaces.
    container:
      image: buildpack-deps:bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # upgrades start from earlier releases
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - uses: mamba-org/setup-micromamba@v2 # for other versions of Python
        with:
          init-shell: none
      - run: make native packages-for-test ${{ matrix.target }}
