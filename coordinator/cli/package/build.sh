#!/bin/sh
# Makes what people install, and prints the name of each file. check.sh tests the result.
set -eu
umask 022

# The image's release of Debian, as in the Dockerfile, and the version of its C library.
base_suite=bookworm
base_libc=2.36
# An older base is fetched again, so that images follow Debian's point releases.
base_age_days_max=30

usage() {
    cat <<'END'
Usage: build.sh [--binary FILE] [FOLDER]

Builds a release, and puts a tarball, a Debian package, a container image and SHA256SUMS into FOLDER. FOLDER is relative to the
root of the repository, and is target/package by default. The Debian package needs dpkg-deb, and the image needs root, buildah
and debootstrap. Each is left out without them.

  --binary FILE            Package this binary instead of building one.
  SERIATIM_PACKAGE_CACHE   The folder that keeps the image's base (default: ~/.cache/seriatim).
END
}

main() {
    read_arguments "$@"
    cd "$(dirname "$0")/../../.."
    target="${CARGO_TARGET_DIR:-target}"
    out="${out:-$target/package}"
    if [ -z "$binary" ]; then
        cargo build --release --locked
        binary="$target/release/seriatim"
    fi
    version="$("$binary" --version | sed -n 's/^seriatim \([0-9][^ ]*\).*/\1/p')"
    [ -n "$version" ] || fail "$binary does not print a version of Seriatim"
    name="seriatim-$version-linux-$(uname -m)"

    mkdir -p "$out"
    rm -f "$out/$name.tar.gz" "$out/$name.deb" "$out/$name.image.tar" "$out/SHA256SUMS"
    # /tmp is often too small for an image, or forbids the devices that debootstrap makes.
    scratch="$(mktemp -d -p "${TMPDIR:-/var/tmp}")"
    trap 'rm -rf --one-file-system "$scratch"' EXIT
    trap 'exit 1' HUP INT TERM
    root="$scratch/$name"

    install_files
    tar -C "$scratch" --owner=0 --group=0 -czf "$out/$name.tar.gz" "$name"
    add_checksum "$name.tar.gz"

    if command -v dpkg-deb >/dev/null; then
        build_debian_package
        add_checksum "$name.deb"
    else
        say "the Debian package was left out, because it needs dpkg-deb"
    fi

    if [ "$(id -u)" -ne 0 ] || ! command -v buildah >/dev/null || ! command -v debootstrap >/dev/null; then
        say "the container image was left out, because it needs root, buildah and debootstrap"
    elif ! printf '%s\n' "$(needed_libc)" "$base_libc" | sort -V -C; then
        say "the container image was left out, because its base has glibc $base_libc and the binary needs $(needed_libc)"
    else
        build_image
        add_checksum "$name.image.tar"
    fi
    echo "$out/SHA256SUMS"
}

read_arguments() {
    binary="" out=""
    while [ $# -gt 0 ]; do
        case "$1" in
        -h | --help) usage && exit ;;
        --binary)
            if [ ! -f "${2:-}" ] || [ ! -x "$2" ]; then fail "--binary needs an executable file"; fi
            binary="$(realpath "$2")"
            shift
            ;;
        -*) fail "unknown option $1; see --help" ;;
        *)
            [ -z "$out" ] || fail "only one folder can be given; see --help"
            out="$1"
            ;;
        esac
        shift
    done
}

install_files() {
    install -D -m 755 "$binary" "$root/usr/bin/seriatim"
    install -D -m 644 "coordinator/cli/package/seriatim@.service" "$root/usr/lib/systemd/system/seriatim@.service"
    for command in embedded server coordinator node; do
        install -D -m 644 "coordinator/cli/package/$command.toml" "$root/etc/seriatim/$command.toml"
    done
    install -D -m 644 coordinator/protocols/frontend/console/vendor/LICENSES.txt "$root/usr/share/doc/seriatim/console-licenses.txt"
    install -D -m 644 LICENSE "$root/usr/share/doc/seriatim/copyright"
    install -D -m 644 CHANGELOG.md "$root/usr/share/doc/seriatim/CHANGELOG.md"
    share="$root/usr/share"
    "$binary" man "$share/man/man1"
    gzip -9n "$share"/man/man1/*.1
    mkdir -p "$share/bash-completion/completions" "$share/zsh/vendor-completions" "$share/fish/vendor_completions.d"
    "$binary" completions bash >"$share/bash-completion/completions/seriatim"
    "$binary" completions zsh >"$share/zsh/vendor-completions/_seriatim"
    "$binary" completions fish >"$share/fish/vendor_completions.d/seriatim.fish"
}

build_debian_package() {
    libc="$(needed_libc)"
    [ -n "$libc" ] || fail "cannot tell which glibc $binary needs"
    mkdir "$root/DEBIAN"
    cat >"$root/DEBIAN/control" <<END
Package: seriatim
Version: $version
Architecture: $(dpkg --print-architecture)
Maintainer: Seriatim developers <seriatim@localhost>
Depends: libc6 (>= $libc)
Section: database
Priority: optional
Description: Distributed time-series database
 Hypertables over several plain machines, SQL through PostgreSQL and Arrow Flight clients.
END
    printf '/etc/seriatim/%s.toml\n' embedded server coordinator node >"$root/DEBIAN/conffiles"
    # Servers are not restarted, because those of a cluster must restart one at a time.
    for script in postinst postrm; do
        cat >"$root/DEBIAN/$script" <<'END'
#!/bin/sh
set -e
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
fi
END
        chmod 755 "$root/DEBIAN/$script"
    done
    dpkg-deb --root-owner-group --build "$root" "$out/$name.deb" >/dev/null
}

# Needs neither a daemon nor a registry.
build_image() {
    base="${SERIATIM_PACKAGE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/seriatim}/$base_suite-$(uname -m).tar"
    if [ ! -f "$base" ] || [ -n "$(find "$base" -mtime "+$base_age_days_max")" ]; then
        fetch_base
    fi
    container="$(private_buildah from scratch)"
    private_buildah add --quiet "$container" "$base" /
    private_buildah config --env PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$container"
    private_buildah commit --quiet --rm "$container" localhost/base >/dev/null

    # The files that the Dockerfile takes from its stage "build".
    install -D -m 755 "$binary" "$scratch/build/usr/local/bin/seriatim"
    tar -C "$scratch/build" -xf "$base" ./etc/ssl/certs/ca-certificates.crt
    private_buildah build --quiet --pull-never --isolation chroot --format docker --file coordinator/cli/package/Dockerfile \
        --build-arg BASE=localhost/base --build-context "build=$scratch/build" --iidfile "$scratch/id" . >/dev/null
    private_buildah push --quiet "$(cat "$scratch/id")" "docker-archive:$scratch/image.tar:seriatim:$version"
    mv "$scratch/image.tar" "$out/$name.image.tar"
}

fetch_base() {
    say "fetching Debian $base_suite into $base"
    mkdir -p "$(dirname "$base")"
    if ! debootstrap --force-check-gpg --variant=minbase --include=ca-certificates,tzdata "$base_suite" "$scratch/base" \
        >"$scratch/log" 2>&1; then
        tail "$scratch/log" >&2
        fail "debootstrap failed"
    fi
    # debootstrap copies these two from the machine that it runs on.
    truncate -s 0 "$scratch/base/etc/hostname" "$scratch/base/etc/resolv.conf"
    find "$scratch/base/usr/share/doc" -type f ! -name copyright -delete
    tar -C "$scratch/base" --numeric-owner --exclude='./dev/*' --exclude='./var/cache/apt/*' --exclude='./var/lib/apt/lists/*' \
        --exclude='./var/log/*.log' --exclude='./usr/share/locale/*' --exclude='./usr/share/man/*/*' -cf "$base.new" .
    mv "$base.new" "$base"
}

# Leaves the machine's own images alone. The driver vfs works on every file system.
private_buildah() {
    buildah --root "$scratch/storage" --runroot "$scratch/run" --storage-driver vfs "$@"
}

# The newest version among the symbols that the binary takes from the C library. objdump comes with the linker.
needed_libc() {
    objdump -p "$binary" | sed -n 's/.*GLIBC_\([0-9][0-9.]*\)$/\1/p' | sort -V | tail -n 1
}

add_checksum() {
    (cd "$out" && sha256sum "$1" >>SHA256SUMS)
    echo "$out/$1"
}

say() {
    echo "build.sh: $1" >&2
}

fail() {
    say "$1"
    exit 1
}

main "$@"
