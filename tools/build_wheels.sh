#!/usr/bin/env bash
# Builds the packages of Quorate in the folder dist, with the tools in the virtual environment $1. quorate runs
# everywhere; quorate-native, its compiled parts, on Linux machines with this processor and CPython 3.11 or later.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
environment=$(realpath "$1")
rm -rf dist
"$environment/bin/python" -m pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir dist .
if [ "${QUORATE_NATIVE:-1}" != 0 ]; then
  VIRTUAL_ENV=$environment "$environment/bin/maturin" build --quiet --release --locked --manifest-path native/Cargo.toml --out dist
else
  echo "only quorate, as QUORATE_NATIVE is 0" >&2
fi
ls dist
