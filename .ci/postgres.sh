# Runs the PostgreSQL whose answers are the right ones, on loopback and with its files in $scratch. `.ci/stages.sh` reads this file.
# shellcheck disable=SC2154 # That file sets $scratch.

# PostgreSQL refuses to run as root.
as_postgres() {
    if [ "$(id -u)" -eq 0 ]; then (cd / && runuser -u postgres -- "$@"); else "$@"; fi
}

# start_postgres [FOLDER]: sets $reference to its connection string, or counts a failure. FOLDER has the programs of another version.
start_postgres() {
    [ -z "${reference:-}" ] || return 0
    need postgres || return
    postgres="${1:-$SERIATIM_POSTGRES15}"
    [ "$(id -u)" -ne 0 ] || chown postgres "$scratch"
    local port options="-c listen_addresses=127.0.0.1 -c fsync=off -c wal_level=logical -c jit=off -c unix_socket_directories=$scratch"
    port="$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')"
    if as_postgres "$postgres/initdb" -D "$scratch/data" -U postgres -E UTF8 --locale=C.UTF-8 -A trust --no-sync >/dev/null &&
        as_postgres "$postgres/pg_ctl" -D "$scratch/data" -l "$scratch/log" -w -o "-p $port $options" start >/dev/null; then
        reference="host=127.0.0.1 port=$port user=postgres dbname=postgres"
    else
        fail "starting PostgreSQL" "PostgreSQL did not start from $postgres."
        return 1
    fi
}

stop_postgres() {
    [ ! -f "$scratch/data/postmaster.pid" ] || as_postgres "$postgres/pg_ctl" -D "$scratch/data" -m immediate stop >/dev/null
    rm -rf "$scratch/data"
    reference=
}

# copy_from_conda FOLDER: installs it again in $scratch, because the user postgres may be unable to read the cache. A plain copy would
# still look for its files there.
copy_from_conda() {
    micromamba create -y -q -p "$scratch/$1" --clone "$CARGO_TARGET_DIR/$1"
}
