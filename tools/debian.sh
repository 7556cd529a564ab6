# Sourced by the scripts that need Debian's Rust.

rust_packages() {  # Debian's names for `build` or for `lint`; Debian 12 has a Rust that is new enough under other names
  case $1-$(. /etc/os-release; echo "${ID:-}${VERSION_ID:-}") in
    build-debian12) echo cargo-web rustc-web gcc libc6-dev ;;
    build-*) echo cargo rustc gcc libc6-dev ;;
    lint-debian12) echo rustfmt-web rust-web-clippy ;;
    lint-*) echo rustfmt rust-clippy ;;
  esac
}

apt_install() {
  export DEBIAN_FRONTEND=noninteractive
  apt-get update -qq && apt-get install -y -qq --no-remove --no-install-recommends "$@"
}
