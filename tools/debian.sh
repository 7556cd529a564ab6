# Installs Debian packages. Sourced by the Makefile and by scripts.

rust_packages() {  # Debian's names for `build` or for `lint`; Debian 12 has a Rust that is new enough under other names
  case $1-$(. /etc/os-release; echo "${ID:-}${VERSION_ID:-}") in
    build-debian12) echo cargo-web rustc-web gcc libc6-dev ;;
    build-*) echo cargo rustc gcc libc6-dev ;;
    lint-debian12) echo rustfmt-web rust-web-clippy ;;
    lint-*) echo rustfmt rust-clippy ;;
  esac
}

can_install() { [ "$(id -u)" = 0 ] && type -P apt-get >/dev/null; }

apt_install() (  # without starting their services
  if ! can_install; then
    echo "$* is missing: run \`sudo apt-get install $*\`, then make again" >&2
    exit 1
  fi
  echo "installing $*"
  policy=/usr/sbin/policy-rc.d
  if [ ! -e $policy ]; then
    trap "rm -f $policy" EXIT
    printf '#!/bin/sh\nexit 101\n' >$policy && chmod +x $policy
  fi
  export DEBIAN_FRONTEND=noninteractive
  apt-get update -qq && apt-get install -y -qq -o DPkg::Lock::Timeout=300 --no-remove --no-install-recommends "$@" >/dev/null
)
