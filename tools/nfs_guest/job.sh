# What the guest does: the checks that /job/checks names. A line that begins with "please " is a request to run.py.

mount_at() {  # FOLDER [CLUSTER], with the command that the gateway has printed last
  echo "please tell how to mount ${2:-four}"
  until [ -s /job/mount ]; do sleep 0.2; done
  local words=($(< /job/mount))
  rm /job/mount
  mkdir -p "$1"
  mount.nfs "${words[-1]}" "$1" -o "${words[-2]}"  # what `mount` would run
}

check_pjdfstest() {
  pjdfstest --configuration-file /job/pjdfstest.toml --path "$PWD" > /job/pjdfstest.log 2>&1 || true  # run.py judges it
}

change_something() {
  number=$((number + 1))
  mkdir "$number"  # each of these would fail if it were executed twice
  mv "$number" "$number.moved"
  cp /tmp/plain "$number.moved/copy"
}

check_crashes() {
  head -c 1500000 /dev/urandom > /tmp/plain
  cp /tmp/plain open
  exec 3< open
  number=0
  for victims in primary everything; do
    change_something
    echo "please kill $victims"
    until [ -e "/job/killed-$victims" ]; do change_something; done
    change_something
  done
  echo 3 > /proc/sys/vm/drop_caches
  cmp /tmp/plain - <&3
  for made in $(seq "$number"); do cmp /tmp/plain "$made.moved/copy"; done
  echo "$number copies are whole"
}

check_mounts() {
  mount_at /other
  for text in first second third; do  # no pause: open must not trust the cache
    echo "$text" > shared
    [ "$(< /other/mounts/shared)" = "$text" ]
  done
  flock shared flock --nonblock /other/mounts/shared echo "locks are local: both mounts hold one"
  umount /other
}

check_programs() {
  git init --quiet --initial-branch main first
  echo 'int main(void) { return 0; }' > first/main.c
  git -C first add .
  git -C first -c user.name=guest -c user.email=guest@localhost commit --quiet --message main
  git clone --quiet first second
  git -C second fsck --no-progress
  make --silent -C second main CC=gcc
  second/main
  mkdir third
  tar -cf - -C second . | tar -xpf - -C third
  diff -r second third
  rm -r first second third
}

check_andrew() {
  mount_at /one one
  local -A folders=([four]=$PWD [one]=/one [tmp]=/tmp)
  export SOURCE=/tmp/source TARGET
  cp -r /job/source $SOURCE
  ln -s /usr/bin/gcc /tmp/cc  # /usr/bin/cc leads to /etc, which the guest lacks
  PATH=/tmp:$PATH
  (cd $SOURCE; cc -O2 -c source0.c -o /tmp/warm.o)  # fetches the compiler from the host
  number=0
  for place in tmp four one one four tmp four one tmp; do
    TARGET=${folders[$place]}/run-$((number += 1))
    while IFS=: read -r phase script; do
      began=$EPOCHREALTIME
      sh -c "$script" < /dev/null > /dev/null 2> /tmp/errors
      echo "$place $began $EPOCHREALTIME $phase" | tee -a /job/andrew.log
      diff /dev/null /tmp/errors
    done < /job/phases
  done
  umount /one
}

start_gateway() {
  : > /tmp/said
  "${quorate[@]}" gateway nfs /tmp/cluster --single-mount --mount /own "$@" > /tmp/said &
  gateway=$!
  until grep "is mounted" /tmp/said; do kill -0 $gateway; sleep 2; done
}

stop_gateway() {  # with this exit code
  local code=0
  kill $gateway
  wait $gateway || code=$?
  [ $code = "$1" ]
}

check_own_mount() {  # `--mount`, with a replica and a gateway inside the guest; .venv has to use the Python in /usr
  quorate=("$(< /job/checkout)/.venv/bin/python" -m quorate)
  cd /
  mount -t tmpfs helpers /sbin
  cp /box/mount.nfs /sbin
  "${quorate[@]}" init /tmp/cluster --service files --replicas 1 > /dev/null
  "${quorate[@]}" replica /tmp/cluster/replica-0 --log-level error &
  "${quorate[@]}" volume add /tmp/cluster other --size 1M --timeout 300

  start_gateway
  mkdir /own/part
  exec 3> /own/part/file
  stop_gateway 1  # the mount is busy
  start_gateway 3>&-
  echo "taken over" >&3
  exec 3>&-
  kill -9 $gateway

  start_gateway --volume other  # to which the mount is stale
  mkdir /own/part
  stop_gateway 0

  start_gateway --subdir /part --read-only
  grep "taken over" /own/file
  grep " /own nfs ro," /proc/mounts
  stop_gateway 0
  ! grep " /own " /proc/mounts
}

uname -sr
mount_at /mnt || exit
grep /mnt /proc/mounts
for name in $(< /job/checks); do
  mkdir "/mnt/$name"
  (set -eo pipefail; cd "/mnt/$name"; "check_$name")
  [ $? != 0 ] || echo "$name" >> /job/finished
done
