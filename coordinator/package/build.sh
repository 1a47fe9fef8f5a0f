#!/bin/sh
# Builds a release, and of it a tarball and, where dpkg-deb is, a Debian package, in the folder given (default: target/package).
set -eu
cd "$(dirname "$0")/../.."
target="${CARGO_TARGET_DIR:-target}"
out="${1:-$target/package}"
cargo build --release --locked
version="$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)"
machine="$(uname -m)"
name="seriatim-$version-linux-$machine"
root="$out/$name"
rm -rf "$root"
install -D -m 755 "$target/release/seriatim" "$root/usr/bin/seriatim"
install -D -m 644 "coordinator/package/seriatim@.service" "$root/usr/lib/systemd/system/seriatim@.service"
for command in embedded server coordinator node; do
    install -D -m 644 "coordinator/package/$command.toml" "$root/etc/seriatim/$command.toml"
done
install -D -m 644 coordinator/frontend/console/vendor/LICENSES.txt "$root/usr/share/doc/seriatim/console-licenses.txt"
install -D -m 644 LICENSE "$root/usr/share/doc/seriatim/copyright"
share="$root/usr/share"
"$root/usr/bin/seriatim" man "$share/man/man1"
gzip -9n "$share"/man/man1/*.1
mkdir -p "$share/bash-completion/completions" "$share/zsh/vendor-completions" "$share/fish/vendor_completions.d"
"$root/usr/bin/seriatim" completions bash >"$share/bash-completion/completions/seriatim"
"$root/usr/bin/seriatim" completions zsh >"$share/zsh/vendor-completions/_seriatim"
"$root/usr/bin/seriatim" completions fish >"$share/fish/vendor_completions.d/seriatim.fish"
tar -C "$out" --owner=0 --group=0 -czf "$out/$name.tar.gz" "$name"
echo "$out/$name.tar.gz"
if command -v dpkg-deb >/dev/null; then
    mkdir "$root/DEBIAN"
    # The newest version among the symbols that the binary takes from the C library. objdump comes with the linker.
    libc="$(objdump -p "$root/usr/bin/seriatim" | sed -n 's/.*GLIBC_\([0-9][0-9.]*\)$/\1/p' | sort -V | tail -n 1)"
    cat >"$root/DEBIAN/control" <<END
Package: seriatim
Version: $version
Architecture: $(dpkg --print-architecture)
Maintainer: Seriatim developers <seriatim@localhost>
Depends: libc6 (>= ${libc:?})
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
    echo "$out/$name.deb"
fi
rm -rf "$root"
