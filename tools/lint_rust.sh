#!/usr/bin/env bash
# Checks the Rust sources, with the Python of the virtual environment $1. Installs rustfmt and clippy if they are missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. tools/debian.sh
python=$(realpath "$1")/bin/python

if ! { cargo fmt --version && cargo clippy --version; } >/dev/null 2>&1; then
  packages=$(rust_packages lint)
  type -P cargo >/dev/null || packages="$(rust_packages build) $packages"
  if rustup show active-toolchain >/dev/null 2>&1; then
    rustup component add rustfmt clippy
  elif [ "$(id -u)" = 0 ] && type -P apt-get >/dev/null; then
    echo "installing $packages"
    apt_install $packages >/dev/null
  else
    echo "rustfmt or clippy is missing: run \`sudo apt-get install $packages\`, then make again" >&2
    exit 1
  fi
fi

cargo fmt --check --manifest-path native/Cargo.toml
PYO3_PYTHON=$python "$python" tools/check_rust.py
