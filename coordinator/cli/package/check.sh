#!/bin/sh
# Usage: check.sh [FOLDER]
#
# Checks what build.sh has put into FOLDER: the checksums, and that all files have the same binary. It starts the image once, with no
# network but its own loopback, and runs docs/start/tutorial.md in it. Needs root, podman and runc. A file that was left out is a failure.
set -eu

# Enough for an unoptimized binary on a busy machine.
start_seconds_max=120
command_seconds_max=300
# Podman ends the container after this time, even if this script is killed.
container_seconds_max=600

main() {
    cd "$(dirname "$0")/../../.."
    out="${1:-${CARGO_TARGET_DIR:-target}/package}"
    check_checksums
    if [ "$(id -u)" -ne 0 ] || ! command -v podman >/dev/null || ! command -v runc >/dev/null; then
        fail "starting the image needs root, podman and runc"
    fi
    # Podman refuses a long path for its state, so TMPDIR is not used.
    scratch="$(mktemp -d -p /var/tmp)"
    container=""
    trap clean_up EXIT
    trap 'exit 1' HUP INT TERM

    start_container
    check_binaries
    run_tutorial
    stop_container
}

check_checksums() {
    [ -f "$out/SHA256SUMS" ] || fail "$out has no SHA256SUMS; run build.sh first"
    (cd "$out" && sha256sum --check --strict SHA256SUMS) || fail "the files do not match their checksums"
    name="$(sed -n 's/.*  \(.*\)\.tar\.gz$/\1/p' "$out/SHA256SUMS")"
    for kind in tar.gz deb image.tar; do
        grep -qF "  $name.$kind" "$out/SHA256SUMS" || fail "build.sh has left out $name.$kind"
    done
    version="${name#seriatim-}"
    version="${version%-linux-*}"
}

# With the image's own user, volume and command, and the variables of docs/operate/containers.md.
start_container() {
    for file in coordinator/cli/package/compose.yaml coordinator/cli/package/kubernetes.yaml docs/operate/containers.md; do
        grep -qF "seriatim:$version" "$file" || fail "$file does not name the image seriatim:$version"
    done
    private_podman load --quiet --input "$out/$name.image.tar"
    # Podman's default limits are higher than some machines allow, and the tutorial needs little.
    # The relative parent keeps the container's control group with that of this script.
    container="$(private_podman create --pull never --network none --cgroups no-conmon --cgroup-parent . --log-driver k8s-file \
        --ulimit nofile=4096 --ulimit nproc=4096 \
        --timeout "$container_seconds_max" --env SERIATIM_SUPERUSER_PASSWORD=secret --env SERIATIM_INSECURE=true "seriatim:$version")"
    private_podman start "$container" >/dev/null
    deadline=$(($(date +%s) + start_seconds_max))
    until sql 'SELECT 1' >/dev/null 2>&1; do
        [ "$(state Running)" = true ] || fail "the server has ended with code $(state ExitCode)"
        [ "$(date +%s)" -lt "$deadline" ] || fail "the server has not answered within $start_seconds_max seconds"
        sleep 1
    done
    [ "$(private_podman exec "$container" id -u)" = 10001 ] || fail "the image does not run as user 10001"
    private_podman exec "$container" seriatim --version
}

check_binaries() {
    in_image="$(private_podman exec "$container" sh -c 'sha256sum </usr/local/bin/seriatim')"
    in_tarball="$(tar -xOzf "$out/$name.tar.gz" "$name/usr/bin/seriatim" | sha256sum)"
    in_package="$(dpkg-deb --fsys-tarfile "$out/$name.deb" | tar -xO ./usr/bin/seriatim | sha256sum)"
    [ "$in_tarball" = "$in_image" ] || fail "the tarball and the image have different binaries"
    [ "$in_package" = "$in_image" ] || fail "the Debian package and the image have different binaries"
}

run_tutorial() {
    # Each block of SQL becomes a file named by its line, with the output that follows it in a second file.
    awk -v folder="$scratch" '
        /^```sql$/ { file = example = sprintf("%s/%04d.sql", folder, NR); next }
        /^```output$/ { file = example ".output"; next }
        /^```/ { file = "" }
        file { print >file }' docs/start/tutorial.md
    results_count=0
    for example in "$scratch"/*.sql; do
        place="docs/start/tutorial.md:$(basename "$example" .sql | sed 's/^0*//')"
        sql "$(cat "$example")" >"$scratch/printed" || fail "the example at $place has failed"
        [ -f "$example.output" ] || continue
        without_padding "$example.output" >"$scratch/expected"
        # The page shows only the result of a block's last statement.
        without_padding "$scratch/printed" | tail -n "$(wc -l <"$scratch/expected")" | diff "$scratch/expected" - ||
            fail "the example at $place has another result"
        results_count=$((results_count + 1))
    done
    [ "$results_count" -gt 0 ] || fail "the tutorial has no results to compare"
    echo "The tutorial ran in the image, and its $results_count results match."
}

stop_container() {
    private_podman stop --time 60 "$container" >/dev/null
    [ "$(state ExitCode)" = 0 ] || fail "SIGTERM has ended the server with code $(state ExitCode)"
    echo "The server stopped cleanly."
}

clean_up() {
    status=$?
    if [ -n "$container" ]; then
        [ "$status" -eq 0 ] || private_podman logs --tail 40 "$container" >&2 || true
        private_podman rm --force --time 0 --volumes "$container" >/dev/null || true
    fi
    rm -rf --one-file-system "$scratch"
}

# Leaves the machine's own images and containers alone, and does without systemd. Unlike crun, runc supports hybrid control groups.
private_podman() {
    timeout --kill-after 10 "$command_seconds_max" podman --root "$scratch/storage" --runroot "$scratch/run" --tmpdir "$scratch/tmp" \
        --storage-driver vfs --runtime runc --cgroup-manager cgroupfs --events-backend none "$@"
}

sql() {
    private_podman exec --env PGPASSWORD=secret "$container" seriatim sql --format table -c "$1"
}

state() {
    private_podman inspect --format "{{.State.$1}}" "$container"
}

without_padding() {
    sed -e '/^[-+ ]*$/d' -e 's/ *| */|/g' -e 's/^ *//' -e 's/ *$//' "$1"
}

fail() {
    echo "check.sh: $1" >&2
    exit 1
}

main "$@"
