#!/bin/sh
# Makes what people install, and prints the name of each file. check.sh tests the result.
# The steps for the tarball and the wheel must also work with the tools of macOS.
set -eu
umask 022

# The image's release of Debian, as in the Dockerfile, and the version of its C library.
base_suite=bookworm
base_libc=2.36
base_packages=ca-certificates,tzdata,postgresql-client,xz-utils,zstd
# An older base is fetched again, so that images follow Debian's updates.
base_age_days_max=30

usage() {
    cat <<'END'
Usage: build.sh [--binary FILE] [--fast] [FOLDER]

Builds a release, and puts a tarball, a wheel, a Debian package, a container image and SHA256SUMS into FOLDER. FOLDER is
relative to the root of the repository, and is target/package by default. The wheel needs python3, the Debian package needs Linux
and dpkg-deb, and the image needs root, buildah and debootstrap. Each is left out without them.

  --binary FILE            Package this binary instead of building one.
  --fast                   Compress as little as possible, for a test.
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
    case "$(uname -s)" in
    Linux) system=linux ;;
    Darwin) system=macos ;;
    *) fail "packages can be built only on Linux and macOS" ;;
    esac
    name="seriatim-$version-$system-$(uname -m)"

    mkdir -p "$out"
    rm -f "$out/$name.tar.gz" "$out/$name.deb" "$out/$name.image.tar" "$out/seriatim-$version"-*"_$(uname -m).whl" "$out/SHA256SUMS"
    # /tmp is often too small for an image, or forbids the devices that debootstrap makes.
    scratch="$(mktemp -d "${TMPDIR:-/var/tmp}/seriatim.XXXXXX")"
    trap remove_scratch EXIT
    trap 'exit 1' HUP INT TERM
    root="$scratch/$name"

    install_files
    build_tarball
    add_checksum "$name.tar.gz"

    if command -v python3 >/dev/null; then
        platform="$(wheel_platform)"
        wheel="$(python3 coordinator/cli/package/python/make_wheel.py "$root" "$version" "$platform" "$level" "$out")"
        add_checksum "$wheel"
    else
        say "the wheel was left out, because it needs python3"
    fi

    if [ "$system" = linux ] && command -v dpkg-deb >/dev/null; then
        build_debian_package
        add_checksum "$name.deb"
    else
        say "the Debian package was left out, because it needs Linux and dpkg-deb"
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
    binary="" out="" level=6
    while [ $# -gt 0 ]; do
        case "$1" in
        -h | --help) usage && exit ;;
        --fast) level=0 ;;
        --binary)
            if [ ! -f "${2:-}" ] || [ ! -x "$2" ]; then fail "--binary needs an executable file"; fi
            binary="$(cd "$(dirname "$2")" && pwd)/$(basename "$2")"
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
    install_file 755 "$binary" "$root/usr/bin/seriatim"
    install_file 644 "coordinator/cli/package/seriatim@.service" "$root/usr/lib/systemd/system/seriatim@.service"
    for command in embedded server coordinator node; do
        install_file 644 "coordinator/cli/package/$command.toml" "$root/etc/seriatim/$command.toml"
    done
    install_file 644 coordinator/protocols/frontend/console/vendor/LICENSES.txt "$root/usr/share/doc/seriatim/console-licenses.txt"
    install_file 644 LICENSE "$root/usr/share/doc/seriatim/copyright"
    install_file 644 CHANGELOG.md "$root/usr/share/doc/seriatim/CHANGELOG.md"
    share="$root/usr/share"
    "$binary" man "$share/man/man1"
    gzip -9n "$share"/man/man1/*.1
    mkdir -p "$share/bash-completion/completions" "$share/zsh/vendor-completions" "$share/fish/vendor_completions.d"
    "$binary" completions bash >"$share/bash-completion/completions/seriatim"
    "$binary" completions zsh >"$share/zsh/vendor-completions/_seriatim"
    "$binary" completions fish >"$share/fish/vendor_completions.d/seriatim.fish"
}

install_file() {
    mkdir -p "$(dirname "$3")"
    install -m "$1" "$2" "$3"
}

build_tarball() {
    case "$(tar --version)" in
    *GNU*) set -- --owner=0 --group=0 ;;
    *) set -- --uid 0 --gid 0 --no-xattrs ;;
    esac
    # The variable keeps macOS from adding files with its own attributes.
    COPYFILE_DISABLE=1 tar -c -f "$scratch/files.tar" -C "$scratch" "$@" "$name"
    gzip "-$((level > 0 ? level : 1))" <"$scratch/files.tar" >"$out/$name.tar.gz"
}

# Names the oldest system that the binary runs on. Rust's default for macOS is 11 at most.
wheel_platform() {
    if [ "$system" = linux ]; then
        libc="$(needed_libc)" || exit
        echo "manylinux_${libc}_$(uname -m)" | tr . _
    else
        oldest="${MACOSX_DEPLOYMENT_TARGET:-11}"
        oldest="${oldest%%.*}"
        echo "macosx_$((oldest > 11 ? oldest : 11))_0_$(uname -m)"
    fi
}

build_debian_package() {
    libc="$(needed_libc)"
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
    [ "$level" -gt 0 ] || set -- -Znone
    dpkg-deb "$@" --root-owner-group --build "$root" "$out/$name.deb" >/dev/null
}

# Needs neither a daemon nor a registry.
build_image() {
    contents="$(echo "$base_packages updates" | cksum | cut -d ' ' -f 1)"
    base="${SERIATIM_PACKAGE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/seriatim}/$base_suite-$(uname -m)-$contents.tar"
    if [ ! -f "$base" ] || [ -n "$(find "$base" -mtime "+$base_age_days_max")" ]; then
        fetch_base
    fi
    container="$(private_buildah from scratch)"
    private_buildah add --quiet "$container" "$base" /
    private_buildah config --env PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$container"
    private_buildah commit --quiet --rm "$container" localhost/base >/dev/null

    # The files that the Dockerfile takes from its stage "build".
    install_file 755 "$binary" "$scratch/build/usr/local/bin/seriatim"
    tar -C "$scratch/build" -xf "$base" ./etc/ssl/certs/ca-certificates.crt
    private_buildah build --quiet --pull-never --isolation chroot --format docker --file coordinator/cli/package/Dockerfile \
        --build-arg BASE=localhost/base --build-context "build=$scratch/build" --iidfile "$scratch/id" . >/dev/null
    private_buildah push --quiet "$(cat "$scratch/id")" "docker-archive:$scratch/image.tar:seriatim:$version"
    mv "$scratch/image.tar" "$out/$name.image.tar"
}

fetch_base() {
    say "fetching Debian $base_suite into $base"
    mkdir -p "$(dirname "$base")"
    if ! debootstrap --force-check-gpg --variant=minbase --include="$base_packages" "$base_suite" "$scratch/base" \
        >"$scratch/log" 2>&1; then
        tail "$scratch/log" >&2
        fail "debootstrap failed"
    fi
    # Security fixes and new time zone rules appear between point releases, beside the archive that debootstrap has used.
    sources="$scratch/base/etc/apt/sources.list"
    read -r _ mirror _ <"$sources"
    printf 'deb %s main\n' "$mirror $base_suite-updates" "$mirror-security $base_suite-security" >>"$sources"
    if ! DEBIAN_FRONTEND=noninteractive LC_ALL=C TMPDIR=/tmp chroot "$scratch/base" \
        sh -c 'apt-get update --error-on=any && apt-get dist-upgrade --yes --no-install-recommends' >"$scratch/log" 2>&1; then
        tail "$scratch/log" >&2
        fail "Debian's updates could not be installed"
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
    objdump -p "$binary" | sed -n 's/.*GLIBC_\([0-9][0-9.]*\)$/\1/p' | sort -V | tail -n 1 | grep . ||
        fail "cannot tell which glibc $binary needs"
}

add_checksum() {
    (cd "$out" && if [ "$system" = linux ]; then sha256sum "$1"; else shasum -a 256 "$1"; fi >>SHA256SUMS)
    echo "$out/$1"
}

# An interrupted debootstrap can leave mounts behind.
remove_scratch() {
    if [ "$system" = linux ]; then rm -rf --one-file-system "$scratch"; else rm -rf "$scratch"; fi
}

say() {
    echo "build.sh: $1" >&2
}

fail() {
    say "$1"
    exit 1
}

main "$@"
