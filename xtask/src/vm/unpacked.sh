# Does what the scripts of packages would have done in the current directory, as far as tests need it, and packs that.
set -euo pipefail
ln -sf boot/vmlinuz-* vmlinuz
[ -e lib ] || ln -s usr/lib usr/bin usr/sbin .
depmod --basedir . "$(ls lib/modules)"
cp usr/share/base-passwd/passwd.master etc/passwd
cp usr/share/base-passwd/group.master etc/group
: >etc/machine-id
rm -rf var/run
ln -s /run var/run
for package in var/cache/apt/archives/*.deb; do
    dpkg-deb --field "$package" Package Version Architecture Maintainer Description
    printf 'Status: install ok installed\n\n'
done >var/lib/dpkg/status
# pivot_root(2) refuses the initial root.
cat >init <<'END'
#!/bin/sh
mkdir /new
mount --bind / /new
cd /new
mount --move . /
exec /usr/sbin/chroot . /lib/systemd/systemd
END
chmod +x init
find . -regex './\(initrd.img\|boot\|var/cache\|usr/share/\(doc\|locale\|man\)\)' -prune -o -print | cpio --quiet -o -H newc >initrd.img
