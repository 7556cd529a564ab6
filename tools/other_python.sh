#!/usr/bin/env bash
# other_python.sh ENVIRONMENT VERSION ARGUMENTS...
#
# Runs pytest with these arguments on another version of Python, in a virtual environment inside ENVIRONMENT, and with
# the native extension that is built there. The interpreter is looked for on the PATH, and then fetched from conda-forge
# if micromamba is there. If there is none, CI fails, and people get a warning.
# With LOWEST=1, Quorate's dependencies have the lowest versions that pyproject.toml allows.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
version=$2
environment=$(realpath "$1")
shift 2
own=$environment/python$version${LOWEST:+-lowest}
fetched=$environment/python$version-from-conda-forge

works() { "$1" -c 'import ensurepip, venv' 2>/dev/null; }

find_python() {
  if works "python$version"; then echo "python$version"; return; fi
  if ! works "$fetched/bin/python" && type -P micromamba >/dev/null; then
    echo "fetching Python $version" >&2
    micromamba create --quiet --yes --prefix "$fetched" --override-channels --channel conda-forge "python=$version" >&2
  fi
  works "$fetched/bin/python" && echo "$fetched/bin/python"
}

if ! [[ $own/.installed -nt requirements.lock && $own/.installed -nt pyproject.toml ]]; then
  if ! python=$(find_python); then
    echo "NOT TESTED on Python $version: put python$version or micromamba on the PATH" >&2
    [ "${CI:-}" != true ]
    exit
  fi
  "$python" -m venv --clear "$own"
  # Only Redis scripts need lupa. The newest Python may lack a wheel of it, and it takes minutes to compile.
  needed=$("$python" -c 'import tomllib; print(*tomllib.load(open("pyproject.toml", "rb"))["project"]["dependencies"])')
  pip=("$own/bin/python" -m pip install --quiet --disable-pip-version-check)
  "${pip[@]}" $(tr ' ' '\n' <<<"$needed" | grep -v '^lupa') pytest pytest-timeout hypothesis redis \
    pydantic attrs freezegun time-machine
  [ -z "${LOWEST:-}" ] || PIP_CONSTRAINT= "${pip[@]}" --only-binary :all: ${needed//>=/==}
  lowest_pydantic=$(grep -oP '"pydantic>=\K[0-9.]+' pyproject.toml)
  [ -z "${LOWEST:-}" ] || PIP_CONSTRAINT= "${pip[@]}" --only-binary :all: "pydantic==$lowest_pydantic"
  QUORATE_NATIVE=0 "${pip[@]}" --no-deps --editable .
  touch "$own/.installed"
fi

packages=$("$own/bin/python" -c 'import sysconfig; print(sysconfig.get_path("platlib"))')
rm -rf "$packages/quorate_native"
if [ "${QUORATE_NATIVE:-1}" != 0 ]; then  # one build serves all versions of Python
  cp -r "$environment"/lib/python*/site-packages/quorate_native "$packages"
fi
"$own/bin/python" --version
export OTHER_PYTHONS=${OTHER_PYTHONS:-$environment/bin/python}  # for clusters of mixed versions
exec "$own/bin/python" -m pytest "$@"
