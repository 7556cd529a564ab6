#!/usr/bin/env bash
# Installs the programs that tests need, as far as this user may. A test whose program is missing is skipped.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. tools/debian.sh

packages=
for pair in redis-server:redis-server redis-benchmark:redis-tools chromium:chromium ip:iproute2 fusermount3:fuse3 \
  faketime:faketime curl:curl nginx:nginx-light; do
  type -P "${pair%:*}" >/dev/null || packages+=" ${pair#*:}"
done
if [ "${QUORATE_NATIVE:-1}" != 0 ] && ! { cargo fmt --version && cargo clippy --version; } >/dev/null 2>&1; then
  if rustup show active-toolchain >/dev/null 2>&1; then
    rustup component add rustfmt clippy
  elif can_install; then
    packages+=" $(rust_packages build) $(rust_packages lint)"
  fi
fi
if [ -n "$packages" ] && can_install; then
  apt_install $packages || echo "the installation failed, so some tests cannot run" >&2
fi
