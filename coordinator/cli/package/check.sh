#!/bin/sh
# Usage: check.sh [FOLDER]
#
# Checks what build.sh has put into FOLDER: the checksums, that all files have the same binary, and that the wheel, the Debian package and
# the image each run docs/start/tutorial.md outside the checkout. Containers have no network but their own loopback.
# Needs root, podman, runc, ip, and python3 with venv. A file that was left out is a failure.
set -eu
umask 022

# Enough for an unoptimized binary on a busy machine.
start_seconds_max=120
command_seconds_max=300
# Podman ends the container after this time, even if this script is killed.
container_seconds_max=600

main() {
    cd "$(dirname "$0")/../../.."
    checkout="$PWD"
    out="$(realpath -m "${1:-${CARGO_TARGET_DIR:-target}/package}")"
    check_checksums
    if [ "$(id -u)" -ne 0 ] || ! command -v podman >/dev/null || ! command -v runc >/dev/null; then
        fail "starting the image needs root, podman and runc"
    fi
    # Podman refuses a long path for its state, so TMPDIR is not used.
    scratch="$(mktemp -d -p /var/tmp)"
    container=""
    trap clean_up EXIT
    trap 'exit 1' HUP INT TERM

    cd "$scratch"
    split_tutorial
    binary_checksum="$(tar -xOzf "$out/$name.tar.gz" "$name/usr/bin/seriatim" | sha256sum)"
    private_podman load --quiet --input "$out/$name.image.tar"
    check_wheel
    check_debian_package
    check_image
    # shellcheck source=coordinator/cli/package/image/checks.sh
    . "$checkout/coordinator/cli/package/image/checks.sh"
    check_postgres_conventions
}

check_checksums() {
    [ -f "$out/SHA256SUMS" ] || fail "$out has no SHA256SUMS; run build.sh first"
    (cd "$out" && sha256sum --check --strict SHA256SUMS) || fail "the files do not match their checksums"
    name="$(sed -n 's/.*  \(.*\)\.tar\.gz$/\1/p' "$out/SHA256SUMS")"
    for kind in tar.gz deb image.tar; do
        grep -qF "  $name.$kind" "$out/SHA256SUMS" || fail "build.sh has left out $name.$kind"
    done
    wheel="$(grep -o '[^ ]*\.whl$' "$out/SHA256SUMS")" || fail "build.sh has left out the wheel"
    version="${name#seriatim-}"
    version="${version%-linux-*}"
}

check_wheel() {
    python3 -m venv venv
    venv/bin/pip install --quiet --no-index "$out/$wheel"
    expect "the wheel's binary" "$binary_checksum" "$(sha256sum <venv/bin/seriatim)"
    timeout "$container_seconds_max" venv/bin/python -I "$checkout/coordinator/cli/package/python/test_installed.py"
    # The server lives as long as descriptor 3 is open.
    mkfifo lifetime address
    venv/bin/python -c 'import seriatim, sys; print(seriatim.TemporaryServer().url, flush=True); sys.stdin.read()' <lifetime >address &
    exec 3>lifetime
    read -r url <address
    run_tutorial "the wheel" timeout "$command_seconds_max" venv/bin/seriatim sql -d "$url"
    exec 3>&-
    wait $!
}

# The image serves as a Debian system. The command is that of the systemd unit.
check_debian_package() {
    start_container --volume "$out/$name.deb:/seriatim.deb:ro" --env SERIATIM_SUPERUSER_PASSWORD=secret --env PGPASSWORD=secret \
        "seriatim:$version" sh -ec 'rm /usr/local/*bin/seriatim; dpkg --install /seriatim.deb
            exec /usr/bin/seriatim embedded --config /etc/seriatim/embedded.toml'
    wait_for pg_isready -p 5433
    expect "the Debian package's binary" "$binary_checksum" "$(inside sh -c 'sha256sum </usr/bin/seriatim')"
    run_tutorial "the Debian package" inside seriatim sql
    stop_container
}

# With the image's own volume and command. Another service's POSTGRES_PASSWORD must change nothing.
check_image() {
    for file in coordinator/cli/package/compose.yaml coordinator/cli/package/kubernetes.yaml docs/operate/containers.md; do
        grep -qF "seriatim:$version" "$checkout/$file" || fail "$file does not name the image seriatim:$version"
    done
    start_container --env SERIATIM_SUPERUSER_PASSWORD=secret --env SERIATIM_INSECURE=true --env PGPASSWORD=secret \
        --env POSTGRES_PASSWORD=other "seriatim:$version"
    wait_for pg_isready -p 5433
    expect "the server's user" 10001 "$(inside stat -c %u /proc/1)"
    expect "the image's binary" "$binary_checksum" "$(inside sh -c 'sha256sum </usr/local/bin/seriatim')"
    inside docker-entrypoint.sh --version
    run_tutorial "the image" inside seriatim sql
    stop_container
}

# Each block of SQL becomes a file named by its line, with the output that follows it in a second file.
split_tutorial() {
    awk -v folder="$scratch" '
        /^```sql$/ { file = example = sprintf("%s/%04d.sql", folder, NR); next }
        /^```output$/ { file = example ".output"; next }
        /^```/ { file = "" }
        file { print >file }' "$checkout/docs/start/tutorial.md"
}

# Takes the name of the package, and then the command that starts its shell.
run_tutorial() {
    package="$1"
    shift
    results_count=0
    for example in "$scratch"/*.sql; do
        place="docs/start/tutorial.md:$(basename "$example" .sql | sed 's/^0*//')"
        "$@" --format table -c "$(cat "$example")" >"$scratch/printed" || fail "the example at $place has failed with $package"
        [ -f "$example.output" ] || continue
        without_padding "$example.output" >"$scratch/expected"
        # The page shows only the result of a block's last statement.
        without_padding "$scratch/printed" | tail -n "$(wc -l <"$scratch/expected")" | diff "$scratch/expected" - ||
            fail "the example at $place has another result with $package"
        results_count=$((results_count + 1))
    done
    [ "$results_count" -gt 0 ] || fail "the tutorial has no results to compare"
    echo "The tutorial ran with $package, and its $results_count results match."
}

# Replaces the previous container. The arguments are those of `podman create`.
start_container() {
    [ -z "$container" ] || private_podman rm --volumes "$container" >/dev/null
    # Podman's default limits are higher than some machines allow, and the tutorial needs little.
    # The relative parent keeps the container's control group with that of this script.
    container="$(private_podman create --pull never --network none --cgroups no-conmon --cgroup-parent . --log-driver k8s-file \
        --ulimit nofile=4096 --ulimit nproc=4096 --timeout "$container_seconds_max" "$@")"
    private_podman start "$container" >/dev/null
}

wait_for() {
    deadline=$(($(date +%s) + start_seconds_max))
    until inside "$@" >/dev/null 2>&1; do
        [ "$(state Running)" = true ] || fail "the container has ended with code $(state ExitCode)"
        [ "$(date +%s)" -lt "$deadline" ] || fail "$* has not succeeded within $start_seconds_max seconds"
        sleep 1
    done
}

stop_container() {
    private_podman stop --time 60 "$container" >/dev/null
    expect "the exit code after SIGTERM" 0 "$(state ExitCode)"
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

inside() {
    private_podman exec "$container" "$@"
}

state() {
    private_podman inspect --format "{{.State.$1}}" "$container"
}

without_padding() {
    sed -e '/^[-+ ]*$/d' -e 's/ *| */|/g' -e 's/^ *//' -e 's/ *$//' "$1"
}

expect() {
    [ "$2" = "$3" ] || fail "$1 should be \"$2\", but is \"$3\""
}

fail() {
    echo "check.sh: $1" >&2
    exit 1
}

main "$@"
