#!/usr/bin/env bash
# Five Debian 13 machines, node0 to node4, under systemd-nspawn, on a private network without a route out.
# Run it as root, after `make wheels`. The machines are stored in $MACHINES, by default build/machines.
#
#   machines.sh up              replace all machines by new ones, with dist and deploy in /root
#   machines.sh on N COMMAND    run a shell command as root; /share is common to all, and ssh works between them
#   machines.sh off N...        shut down
#   machines.sh kill N...       kill all processes; cached writes survive
#   machines.sh boot N...       start again
#   machines.sh down            remove the machines and their network, and keep the downloads
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
top=$(realpath -m "${MACHINES:-build/machines}")
name=quorate-$(cksum <<<"$top" | cut -d ' ' -f 1)  # so that two checkouts do not collide
all=(0 1 2 3 4)

cgroups() { findmnt -rno TARGET -t cgroup2; findmnt -rno TARGET -t cgroup -O name=systemd || true; }

init_of() {  # the recorded id may have been reused
  local pid
  [ -e "$top/$1/pid" ] && pid=$(<"$top/$1/pid") && grep -qs "/$name-$1" "/proc/$pid/cgroup" && pgrep --parent "$pid" --exact systemd
}

build_base() {
  local new=$top/base.new
  echo "installing Debian; the log is $top/debootstrap.log"
  rm -rf --one-file-system "$new"
  unshare --mount debootstrap --variant=minbase \
    --include=systemd,systemd-sysv,dbus,python3-venv,iproute2,procps,redis-tools,openssh-server,sudo \
    trixie "$new" >"$top/debootstrap.log"
  printf '[global]\nno-index = true\nfind-links = /share/wheels\n' >"$new/etc/pip.conf"
  : >"$new/etc/resolv.conf"
  : >"$new/etc/machine-id"
  unshare --mount chroot "$new" sh -ec 'mkdir -p /root/.ssh; cd /root/.ssh
    ssh-keygen -q -t ed25519 -N "" -f id_ed25519
    cp id_ed25519.pub authorized_keys
    echo "node? $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >known_hosts'
  mv "$new" "$top/base"
}

create() {
  local own=$top/$1 other
  ip netns add "$name-$1"
  ip -n "$name-hub" link add "port$1" up master switch type veth peer name eth0 netns "$name-$1"
  ip -n "$name-$1" address add "10.77.0.1$1/24" dev eth0
  ip -n "$name-$1" link set eth0 up
  ip -n "$name-$1" link set lo up
  mkdir -p "$own"/{upper,work,root}
  mount -t overlay overlay -o "lowerdir=$top/base,upperdir=$own/upper,workdir=$own/work" "$own/root"
  cp -r dist deploy "$own/root/root"
  echo "node$1" >"$own/root/etc/hostname"
  printf '127.0.0.1 localhost\n127.0.1.1 node%s\n' "$1" >"$own/root/etc/hosts"  # as Debian's installer writes it
  for other in "${all[@]}"; do
    [ "$other" = "$1" ] || echo "10.77.0.1$other node$other" >>"$own/root/etc/hosts"
  done
}

boot_one() {
  local own=$top/$1 group
  if init_of "$1" >/dev/null; then return; fi
  (
    for group in $(cgroups); do mkdir -p "$group/$name-$1"; echo $BASHPID >"$group/$name-$1/cgroup.procs"; done
    echo $BASHPID >"$own/pid"
    SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 exec setsid systemd-nspawn --boot --directory "$own/root" --machine "$name-$1" \
      --register=no --keep-unit --network-namespace-path "/run/netns/$name-$1" --resolv-conf=off --link-journal=no \
      --console=read-only --bind /dev/fuse --bind "$top/share:/share"
  ) </dev/null >"$own/console" 2>&1 &
  for _ in $(seq 900); do
    if on "$1" systemctl is-active --quiet ssh 2>/dev/null; then return; fi
    sleep 0.5
  done
  cat "$own/console" >&2
  return 1
}

stop_with() {
  local init group
  if init=$(init_of "$2"); then
    kill -s "$1" "$init"
    while grep -qs nspawn "/proc/$(<"$top/$2/pid")/cmdline"; do sleep 0.2; done
  fi
  for group in $(cgroups); do
    [ ! -d "$group/$name-$2" ] || find "$group/$name-$2" -depth -type d -delete
  done
}

off_one() { stop_with RTMIN+4 "$1"; }  # systemd's signal for poweroff
kill_one() { stop_with KILL "$1"; }

on() {
  local init
  init=$(init_of "$1") || { echo "node$1 is not running" >&2; return 1; }
  nsenter --target "$init" --all env -i HOME=/root PATH=/usr/local/bin:/usr/sbin:/usr/bin LANG=C.UTF-8 bash -c "cd; ${*:2}"
}

down() {
  for n in "${all[@]}" hub; do
    kill_one "$n"
    ! mountpoint -q "$top/$n/root" || umount "$top/$n/root"
    [ ! -e "/run/netns/$name-$n" ] || ip netns delete "$name-$n"
    rm -rf --one-file-system "${top:?}/$n"
  done
  rm -rf "${top:?}/share"
}

up() {
  down
  mkdir -p "$top/share"
  [ -e "$top/base" ] || build_base
  .venv/bin/python -m pip download --quiet --disable-pip-version-check --python-version 3.13 --only-binary :all: \
    --constraint requirements.lock --dest "$top/share/wheels" dist/quorate-*.whl pytest
  ip netns add "$name-hub"
  ip -n "$name-hub" link add switch up type bridge
  for n in "${all[@]}"; do create "$n"; boot_one "$n"; done
}

[ "$(id -u)" = 0 ] || { echo "the machines need root" >&2; exit 2; }
case "$*" in
  up | down | on\ [0-4]\ *) "$@" ;;
  boot\ [0-4]* | off\ [0-4]* | kill\ [0-4]*) for n in "${@:2}"; do "$1_one" "$n"; done ;;
  *) sed -n '2,10s/^# \?//p' tools/machines/machines.sh >&2; exit 2 ;;
esac
