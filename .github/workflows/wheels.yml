name: Wheels

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    container: buildpack-deps:bookworm # so that the glibc of Debian 12 suffices
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: make wheels
      - uses: actions/upload-artifact@v4
        with:
          name: wheels-${{ runner.arch }}
          path: dist/*.whl
          if-no-files-found: error
