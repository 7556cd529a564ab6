#!/usr/bin/env bash
# build_native.sh ENVIRONMENT PROFILE [SECONDS]
#
# Builds the native extension (the folder native) into a virtual environment, if it is not there yet. The profile is
# `release`, or `checked`, which has overflow checks. Uses the Rust toolchain that is present, else Debian's if root
# runs this. It fails if the extension cannot be built.
#
# With SECONDS, as `make up` calls it, Quorate runs in Python instead. It then waits no longer than that for the build,
# which goes on in the background, and does not try a failed build again before the sources change.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. tools/debian.sh
environment=$(realpath "$1")
profile=$2
patience=${3:-}
built=$environment/.native-built  # has the profile
failed=$environment/.native-failed
log=$environment/native-build.log
[ "${QUORATE_NATIVE:-1}" != 0 ] || exit 0

is_up_to_date() {  # whether the file $1 is newer than all sources
  [ -e "$1" ] && [ -z "$(find native/src native/Cargo.{toml,lock} native/{pyproject.toml,*.pyi} -newer "$1" -type f -print -quit)" ]
}

give_up() {
  if [ -z "$patience" ]; then
    echo "the native extension is not built: $1 (QUORATE_NATIVE=0 does without it)" >&2
    exit 1
  fi
  echo "the native extension is not built: $1" >&2  # `quorate up` says what follows from that
  exit 0
}

is_new_enough() {  # PyO3 needs Rust 1.85
  local version
  version=$("$1" --version 2>/dev/null | sed -nE 's/^rustc 1\.([0-9]+)\..*/\1/p')
  [ "${version:-0}" -ge 85 ]
}

build() {
  exec 9>"$environment/.native-lock" && flock 9  # a build of `make up` may still go on in the background
  rm -f "$built" "$failed"
  "$environment/bin/python" -m pip install --quiet --disable-pip-version-check --constraint requirements.lock maturin &&
    VIRTUAL_ENV=$environment "$environment/bin/maturin" develop --profile "$profile" --locked --manifest-path native/Cargo.toml &&
    echo "$profile" >"$built"
}

if is_up_to_date "$built" && [ "$(<"$built")" = "$profile" ]; then exit 0; fi
if [ -n "$patience" ] && is_up_to_date "$failed"; then
  give_up "it could not be built the last time; \`make native\` tries again and says why"
fi

if ! { type -P cargo && type -P cc && is_new_enough rustc; } >/dev/null; then
  packages=$(rust_packages build)
  type -P apt-get >/dev/null || give_up "install Rust 1.85 or newer and a C compiler, then run \`make native\`"
  [ "$(id -u)" = 0 ] || give_up "run \`sudo apt-get install $packages\`, then \`make native\`"
  echo "installing $packages, which takes a minute or two"
  apt_install $packages >"$log" 2>&1 || { touch "$failed"; give_up "$packages could not be installed; $log says why"; }
  hash -r
  is_new_enough rustc || give_up "it needs Rust 1.85 or newer, and $(type -P rustc) is older"
fi

say_progress() {  # on a terminal, in place of what stood there
  if [ -t 1 ]; then printf '\r%-40s\r%s' "" "$1"; fi
}
echo "building the native extension ($profile), which takes about half a minute"
SECONDS=0  # installing Rust does not count
build >"$log" 2>&1 &
builder=$!
while kill -0 "$builder" 2>/dev/null; do
  if [ -n "$patience" ] && [ "$SECONDS" -ge "$patience" ]; then
    say_progress ""
    echo "it is not ready after $SECONDS seconds: this start is without it, and the next one has it"
    exit 0
  fi
  say_progress "  $SECONDS s"
  sleep 0.5
done
say_progress ""
wait "$builder" || { touch "$failed"; [ -n "$patience" ] || tail -n 20 "$log" >&2; give_up "the build failed; $log says why"; }
