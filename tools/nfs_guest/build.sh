#!/bin/bash
# Makes FOLDER/vmlinuz and FOLDER/initrd, a guest with Linux' NFS client: build.sh FOLDER
# Debian's kernel and mount.nfs are unpacked, not installed. All other programs come from this machine's /usr.
set -euo pipefail
PATH=$PATH:/usr/sbin
here=$(dirname "$(realpath "$0")")
mkdir -p "$1"
cd "$1"

if [ ! -e vmlinuz ]; then
  kernel=$(apt-cache depends linux-image-amd64 | awk '/Depends: linux-image/ {print $2}')
  version=${kernel#linux-image-}
  rm -rf unpacked root
  apt-get download -qq "$kernel" nfs-common
  for package in *.deb; do dpkg -x "$package" unpacked; done
  [ -d unpacked/lib/modules ] || ln -s "$PWD/unpacked/usr/lib/modules" unpacked/lib/modules
  depmod -b unpacked "$version"

  mkdir -p root/{box,dev,etc,job,modules,proc,run,tmp,usr}
  for name in bin lib lib64 sbin; do ln -s "usr/$name" "root/$name"; done
  cp /bin/busybox "$(find unpacked -type f -name mount.nfs)" root/box
  cp /etc/{netconfig,protocols,services} root/etc
  cp /usr/share/base-passwd/passwd.master root/etc/passwd
  cp /usr/share/base-passwd/group.master root/etc/group
  number=100  # the names keep the order in which the modules have to be loaded
  modprobe -d unpacked -S "$version" --all --show-depends virtio_pci virtio_net 9pnet_virtio 9p nfsv3 |
    awk '/^insmod/ && !seen[$2]++ {print $2}' |
    while read -r module; do cp "$module" "root/modules/$((number++))-${module##*/}"; done
  mv unpacked/boot/vmlinuz-* vmlinuz
  rm -rf unpacked ./*.deb
fi
cp "$here/init" root
(cd root && find . | busybox cpio -o -H newc -R 0:0 2>/dev/null) > initrd
