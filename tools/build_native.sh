#!/usr/bin/env bash
# build_native.sh ENVIRONMENT PROFILE
#
# Builds the native extension (the folder native) into a virtual environment, unless it is up to date. The profile is
# `release`, or `checked`, which has overflow checks. Uses the Rust toolchain that is present, else Debian's if root
# runs this.
#
# Exit codes: 0 built, or turned off by QUORATE_NATIVE=0; 1 the build failed; 3 this machine has no toolchain for it.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. tools/debian.sh
environment=$(cd "$1" && pwd)
profile=$2
built=$environment/.native-built  # has the profile
[ "${QUORATE_NATIVE:-1}" != 0 ] || exit 0

is_up_to_date() {  # pip may have replaced or removed the library since
  local library=("$environment"/lib/python*/site-packages/quorate_native/__init__.abi3.so)
  [ -e "$built" ] && [ "$(<"$built")" = "$profile" ] && [ -e "${library[0]}" ] &&
    [ -z "$(find native/src native/Cargo.{toml,lock} "${library[0]}" -newer "$built" -type f -print -quit)" ]
}

build() {
  status=0
  "$environment/bin/python" native/build_extension.py "$profile" || status=$?
}

remedy() {
  if type -P rustup >/dev/null && type -P cc >/dev/null; then
    echo 'run `rustup update stable && rustup default stable`'
  elif type -P apt-get >/dev/null; then
    echo "run \`sudo apt-get install $(rust_packages build)\`"
  else
    echo "install them"
  fi
}

give_up() {
  printf 'The native extension is not built; without it Quorate is several times slower.\n  %s\n' "$2" >&2
  exit "$1"
}

if is_up_to_date; then exit 0; fi
[ "$(uname)" = Linux ] || give_up 3 "It needs Linux."
rm -f "$built"
build
if [ $status = 3 ] && can_install; then
  echo "Installing Rust for the native extension. To skip this, press Ctrl-C and run make with QUORATE_NATIVE=0."
  apt_install $(rust_packages build) || true
  build
fi
[ $status != 3 ] || give_up 3 "It needs Rust 1.85 or later and a C compiler: $(remedy), then run make again."
[ $status = 0 ] || give_up 1 "Run make again once it can be built."
echo "$profile" >"$built"
