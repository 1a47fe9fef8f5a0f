#!/bin/bash
# The image's entry point. It runs a command of Seriatim's, another program, or a server with the conventions of PostgreSQL's image.
#
# Such a server keeps its data in $PGDATA/seriatim, which exists only once initialize.sh has succeeded. The user's postgresql.conf and
# pg_hba.conf lie in $PGDATA. The server reads a postgresql.conf of its own, which each start writes, and which includes the user's.
set -euo pipefail

binary=/usr/local/bin/seriatim
server_user=10001
usual_pgdata=/var/lib/postgresql/data

main() {
    [ "${0##*/}" != seriatim ] || run_seriatim "$@"
    case "${1:-}" in
    "")
        if expects_postgres; then run_postgres; fi
        run_seriatim embedded --sql-addr=0.0.0.0:5433 --http-addr=0.0.0.0:8086
        ;;
    postgres) run_postgres "${@:2}" ;;
    seriatim) run_seriatim "${@:2}" ;;
    -h | --help | -V | --version | --log | --log=* | --log-format* | --audit-log* | --config | --config=*) run_seriatim "$@" ;;
    -*) run_postgres "$@" ;;
    *)
        if type -P "$1" >/dev/null && ! "$binary" help "$1" &>/dev/null; then exec "$@"; fi
        run_seriatim "$@"
        ;;
    esac
}

# Existing data decides before any variable does, because services often share one file of variables.
expects_postgres() {
    [ ! -e "$SERIATIM_DATA_DIR/coordinator" ] || return 1
    [ ! -e "${PGDATA:-$(default_pgdata)}/seriatim" ] || return 0
    [ -z "${SERIATIM_SUPERUSER_PASSWORD:-}${SERIATIM_SUPERUSER_PASSWORD_FILE:-}" ] || return 1
    [ -n "${!POSTGRES_*}${PGDATA:-}" ] || [ -e "$(default_pgdata)/PG_VERSION" ]
}

run_seriatim() {
    # Root stays root for a data directory of its own.
    if [ "$EUID" -eq 0 ] && [ ! -O "$SERIATIM_DATA_DIR" ]; then exec_as_server_user "$binary" "$@"; fi
    exec "$binary" "$@"
}

run_postgres() {
    declare -A settings=()
    read_options "$@"
    read_secrets
    : "${settings[data_directory]:=$(configured_data_directory)}"
    PGDATA="${settings[data_directory]:-${PGDATA:-$(default_pgdata)}}"
    link_usual_pgdata
    PGDATA="$(realpath --canonicalize-missing -- "$PGDATA")"
    export PGDATA PGPORT="${settings[port]:-${PGPORT:-5432}}"
    refuse_other_data
    mkdir -p "$PGDATA"
    if [ "$EUID" -eq 0 ]; then
        take_ownership
        exec_as_server_user "$0" postgres "$@"
    fi
    [ -w "$PGDATA" ] || fail "user $EUID cannot write to $PGDATA; change its owner, or start the container as root"
    is_on_volume "$PGDATA" || say "$PGDATA is not on a volume, so its data will be removed with the container"

    # PostgreSQL's image needs no certificate, and rolls back open transactions when it is stopped.
    export SERIATIM_DATA_DIR="$PGDATA/seriatim" SERIATIM_STOP_TIMEOUT="${SERIATIM_STOP_TIMEOUT:-0s}"
    [ -n "${SERIATIM_TLS:-}" ] || export SERIATIM_INSECURE="${SERIATIM_INSECURE:-true}"
    if [[ "${settings[ssl]:-}" =~ ^(on|true|yes|1)$ && -v settings[ssl_cert_file] ]]; then
        export SERIATIM_SSL_CERT_FILE="${settings[ssl_cert_file]}" SERIATIM_SSL_KEY_FILE="${settings[ssl_key_file]:-server.key}"
    fi
    cd "$PGDATA"
    if [ ! -e seriatim ]; then
        # Process 1 gets only the signals that it handles, and bash handles none while a command runs in the foreground.
        trap 'fail "stopped before the first start was complete"' INT TERM
        /usr/local/lib/seriatim/initialize.sh "$(configuration)" &
        wait $!
    fi
    # A restart on a full disk must not need to write.
    cmp --silent <(configuration) seriatim/postgresql.conf || configuration >seriatim/postgresql.conf
    unset POSTGRES_PASSWORD
    exec "$binary" embedded > >(announce_readiness)
}

# Programs such as Testcontainers wait for these words in the log.
announce_readiness() {
    local line
    while IFS= read -r line; do
        printf '%s\n' "$line"
        [[ "$line" != "sql listening on "* ]] || say "database system is ready to accept connections"
    done
}

# Turns the options of the program postgres into `settings`. The server judges their names and values.
read_options() {
    local -A names=([B]=shared_buffers [D]=data_directory [h]=listen_addresses [N]=max_connections [p]=port [S]=work_mem)
    local option setting name
    while getopts :c:-:B:D:h:N:p:S:iF option; do
        case "$option" in
        c | -) setting="$OPTARG" ;;
        i) setting='listen_addresses=*' ;;
        F) setting=fsync=off ;;
        :) fail "the option -$OPTARG of postgres needs a value" ;;
        \?) fail "the option -$OPTARG of postgres is not supported; write it as -c name=value" ;;
        *) setting="${names[$option]}=$OPTARG" ;;
        esac
        [[ "$setting" =~ ^\ *([A-Za-z_][A-Za-z0-9_.-]*)= ]] || fail "the setting \"$setting\" must have the form name=value"
        name="${BASH_REMATCH[1],,}"
        settings[${name//-/_}]="${setting#*=}"
    done
    [ "$OPTIND" -gt $# ] || fail "postgres takes no argument \"${!OPTIND}\""
}

# This comes before root is given up, because a secret's file is often for root only.
read_secrets() {
    local name file value
    for name in POSTGRES_{PASSWORD,USER,DB,INITDB_ARGS}; do
        file="${name}_FILE"
        [ -n "${!file:-}" ] || continue
        [ -z "${!name:-}" ] || fail "set either $name or $file, and not both"
        value="$(cat -- "${!file}")"
        export "$name=$value"
        unset "$file"
    done
}

configured_data_directory() {
    sed -nE "s/^\s*data_directory[[:space:]=]+'([^']*)'.*/\1/Ip" "${settings[config_file]:-/dev/null}" | tail -n 1
}

# PostgreSQL 18's image, timescaledb-ha and the older images each have a path of their own. The one with data wins, and then the one
# with a volume.
default_pgdata() {
    local paths path
    mapfile -t paths < <(compgen -G '/var/lib/postgresql/*/docker')
    paths+=(/home/postgres/pgdata/data "$usual_pgdata")
    for path in "${paths[@]}" "$SERIATIM_DATA_DIR"; do
        if [ -e "$path/seriatim" ] || [ -e "$path/PG_VERSION" ]; then echo "$path" && return; fi
    done
    for path in "${paths[@]}"; do
        if is_on_volume "$path"; then echo "$path" && return; fi
    done
    if [ -w /var/lib/seriatim ]; then echo "$SERIATIM_DATA_DIR"; else echo "$usual_pgdata"; fi
}

# Without a volume of its own, the usual path leads to the image's volume. Declaring it as a volume would hide one on its parent.
link_usual_pgdata() {
    if [ -w /var/lib/seriatim ] && ! is_on_volume "$usual_pgdata" && rmdir "$usual_pgdata" 2>/dev/null; then
        ln -s "$SERIATIM_DATA_DIR" "$usual_pgdata"
    fi
}

is_on_volume() {
    local path="$1"
    until [ -e "$path" ]; do path="$(dirname "$path")"; done
    [ "$(findmnt --noheadings --first-only --output TARGET --target "$path")" != / ]
}

# Looks in PGDATA, below it and above it.
refuse_other_data() {
    local found path="$PGDATA"
    found="$(find "$PGDATA" -maxdepth 3 -name PG_VERSION -printf %h -quit 2>/dev/null)" || true
    while [ -n "$path" ]; do
        [ ! -e "$path/PG_VERSION" ] || found="$path"
        path="${path%/*}"
    done
    [ -z "$found" ] || fail "$found is a data directory of PostgreSQL, which Seriatim cannot read and has not changed.
Give this container a new volume, start PostgreSQL on the old one, and copy each database with:
  seriatim import postgres://USER@HOST/DATABASE -p $PGPORT -d DATABASE"
    [ ! -e "$PGDATA/coordinator" ] || fail "$PGDATA has the data of \"seriatim embedded\"; start the container with that command"
}

# Other files on the volume keep their owners. Some file systems refuse a change of owner, and are writable all the same.
take_ownership() {
    chown --quiet --no-dereference "$server_user:$server_user" "$PGDATA" "$PGDATA"/{postgresql,pg_hba}.conf || true
    chown --quiet --recursive "$server_user:$server_user" "$PGDATA"/seriatim{,.new} || true
}

# A later line overrides an earlier one.
configuration() {
    local name
    echo "# Each start of the container writes this file again. Edit the one that it includes."
    setting_line port "$PGPORT"
    setting_line hba_file "$PGDATA/pg_hba.conf"
    setting_line include "$(realpath --canonicalize-missing -- "${settings[config_file]:-postgresql.conf}")"
    for name in "${!settings[@]}"; do setting_line "$name" "${settings[$name]}"; done
}

setting_line() {
    local value="${2//\\/\\\\}"
    value="${value//\'/\'\'}"
    printf "%s = '%s'\n" "$1" "${value//$'\n'/\\n}"
}

# Keeps the groups that the container was given, except root's.
exec_as_server_user() {
    local groups become
    groups="$(id -G | sed -e "s/\b0\b/$server_user/" -e 's/ /,/g')"
    become=(setpriv --reuid "$server_user" --regid "$server_user" --groups "$groups")
    "${become[@]}" true || fail "cannot give up root; start the container as user $server_user"
    HOME=/var/lib/seriatim exec "${become[@]}" "$@"
}

say() {
    echo "seriatim: $1" >&2
}

fail() {
    say "$1"
    exit 1
}

main "$@"
