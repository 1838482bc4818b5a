#!/bin/sh
# Writes an image with busybox, in the form of `docker save`: image.sh NAME FILE [FILES], with further files of 20 kB. PROGRAM in the
# environment is a program that it has, too, and VOLUME a directory that it declares as one.
set -e
place=$(mktemp -d)
trap 'rm -r "$place"' EXIT
root=$place/root
mkdir -p "$root/bin" "$root/etc" "$root/www"
cp "$(command -v busybox)" "$root/bin/busybox"
# Links to /bin/busybox, made by one process.
chroot "$root" /bin/busybox --install -s /bin
echo 'root:x:0:0::/:/bin/sh' >"$root/etc/passwd"
echo 'from an image' >"$root/www/index.html"
if test -n "$PROGRAM"; then
    strip -o "$root/bin/$(basename "$PROGRAM")" "$PROGRAM"
    interpreter=$(readelf --program-headers "$PROGRAM" | sed -n 's/.*interpreter: \(.*\)]/\1/p')
    for library in $interpreter $(ldd "$PROGRAM" | grep -o '/[^ ]*'); do
        mkdir -p "$root$(dirname "$library")"
        cp "$library" "$root$library"
    done
fi
if test -n "$3"; then
    mkdir "$root/data"
    # Three quarters are text, one quarter cannot be compressed.
    { seq 100000000 200000000 | head -c $(($3 * 15000)); head -c $(($3 * 5000)) /dev/urandom; } |
        split -b 20000 -a 4 - "$root/data/x"
fi
volumes=
if test -n "$VOLUME"; then
    mkdir -p "$root$VOLUME"
    volumes=", \"Volumes\": {\"$VOLUME\": {}}"
fi
tar --directory "$root" --create --file "$place/layer.tar" .
digest=$(sha256sum "$place/layer.tar" | cut -d ' ' -f 1)
architecture=$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
cat >"$place/config.json" <<END
{"architecture": "$architecture", "os": "linux",
 "config": {"Cmd": ["httpd", "-f", "-p", "8080", "-h", "/www"], "ExposedPorts": {"8080/tcp": {}}$volumes},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$digest"]}}
END
cat >"$place/manifest.json" <<END
[{"Config": "config.json", "RepoTags": ["$1"], "Layers": ["layer.tar"]}]
END
tar --directory "$place" --create --file "$2" manifest.json config.json layer.tar
