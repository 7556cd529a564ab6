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

is_up_to_date() {
  [ -e "$built" ] && [ "$(<"$built")" = "$profile" ] &&
    [ -z "$(find native/src native/Cargo.{toml,lock} native/{pyproject.toml,*.pyi} -newer "$built" -type f -print -quit)" ]
}

has_toolchain() {  # PyO3 needs Rust 1.85
  local version
  version=$(rustc --version 2>/dev/null | sed -nE 's/^rustc 1\.([0-9]+)\..*/\1/p')
  [ "${version:-0}" -ge 85 ] && type -P cargo >/dev/null && type -P cc >/dev/null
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
if ! has_toolchain && can_install; then
  echo "Installing Rust for the native extension. To skip this, press Ctrl-C and run make with QUORATE_NATIVE=0."
  apt_install $(rust_packages build) || true
  hash -r
fi
has_toolchain || give_up 3 "It needs Rust 1.85 or later and a C compiler: $(remedy), then run make again."

echo "Building the native extension ($profile). The first build takes two to three minutes on two cores."
echo "To start at once without it, press Ctrl-C and run make with QUORATE_NATIVE=0."
rm -f "$built"
"$environment/bin/python" -m pip install --quiet --disable-pip-version-check --constraint requirements.lock maturin &&
  VIRTUAL_ENV=$environment "$environment/bin/maturin" develop --profile "$profile" --locked --manifest-path native/Cargo.toml ||
  give_up 1 "The build failed with the error above. Correct that, then run make again."
echo "$profile" >"$built"
