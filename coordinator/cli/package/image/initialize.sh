#!/bin/bash
# Usage: initialize.sh CONFIGURATION
#
# The first start in PGDATA: creates the superuser and the database, and runs the init scripts. CONFIGURATION is the text of the
# server's postgresql.conf.
#
# The data lies in seriatim.new until all has succeeded. No client has been served from that folder, so the next attempt deletes it.
set -euo pipefail

scripts=/docker-entrypoint-initdb.d
# Health checks and published ports do not reach this loopback address.
private_host=127.0.0.2
header="# Written by the first start of Seriatim's image."

main() {
    cd "$PGDATA"
    exec {lock}<.
    flock --nonblock "$lock" || fail "another container is initializing $PGDATA"
    [ ! -e seriatim ] || return 0
    export POSTGRES_USER="${POSTGRES_USER:-postgres}" POSTGRES_PASSWORD="${POSTGRES_PASSWORD:-}"
    export POSTGRES_DB="${POSTGRES_DB:-$POSTGRES_USER}"
    host_method="${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256}"
    if [ "$host_method" = trust ]; then
        say "with POSTGRES_HOST_AUTH_METHOD=trust, anybody who reaches the port can log in as a superuser"
    elif [ -z "$POSTGRES_PASSWORD" ]; then
        fail "the superuser needs a password; set POSTGRES_PASSWORD or POSTGRES_PASSWORD_FILE"
    fi
    if [ ! -r "$scripts" ] || [ ! -x "$scripts" ]; then fail "user $EUID cannot read $scripts"; fi
    read_initdb_arguments "${POSTGRES_INITDB_ARGS:-}"
    write_defaults

    trap 'say "the first start has failed, and the next one will begin again with no data"' EXIT
    start_server "$1"
    unset PGHOSTADDR PGSERVICE PGSSLMODE
    export PGHOST="$private_host"
    create_superuser_and_database
    export PGUSER="$POSTGRES_USER"
    (
        cd /
        docker_process_init_files "$scripts"/*
    )
    kill "$server"
    wait "$server"
    rm seriatim.new/{postgresql,pg_hba}.conf
    sync postgresql.conf pg_hba.conf
    mv --no-target-directory seriatim.new seriatim
    sync . ..
    trap - EXIT
    say "the first start is complete"
}

# An argument is accepted only if Seriatim does what it asks for, or if it changes neither answers nor logins.
# Of a locale, only the order of texts is taken.
read_initdb_arguments() {
    local words provider=libc
    local -A locales=()
    loopback_method=trust
    words="$(xargs getopt --name POSTGRES_INITDB_ARGS --options A:E:kNX: --longoptions auth:,auth-host:,auth-local:,encoding: \
        --longoptions locale:,lc-collate:,lc-ctype:,lc-messages:,lc-monetary:,lc-numeric:,lc-time:,no-locale \
        --longoptions locale-provider:,icu-locale:,builtin-locale: \
        --longoptions data-checksums,no-data-checksums,no-sync,waldir:,wal-segsize: -- <<<"$1")" ||
        fail "POSTGRES_INITDB_ARGS has an argument that Seriatim does not support"
    # getopt has quoted each word.
    eval "set -- $words"
    while [ "$1" != -- ]; do
        case "$1" in
        -k | -N | --data-checksums | --no-*) shift && continue ;;
        # Loopback takes the place of the Unix socket too, so it is trusted only if both would be.
        -A | --auth*) [ "$2" = trust ] || loopback_method="$2" ;;
        -E | --encoding) [[ "${2,,}" =~ ^(utf-?8|unicode)$ ]] || fail "POSTGRES_INITDB_ARGS has $1 $2, but the only encoding is UTF8" ;;
        --locale-provider) provider="$2" ;;
        --locale | --*-locale | --lc-*) locales[${1#--}]="$2" ;;
        esac
        shift 2
    done
    [ $# -eq 1 ] || fail "POSTGRES_INITDB_ARGS has the unknown argument $2"
    case "$provider" in
    libc) collation="${locales[lc-collate]:-${locales[locale]:-default}}" ;;
    icu)
        collation="${locales[icu-locale]:-${locales[locale]:-und}}"
        collation="${collation%%.*}"
        collation="${collation//_/-}-x-icu"
        ;;
    # All its locales sort by code point.
    builtin) collation=default ;;
    *) fail "POSTGRES_INITDB_ARGS has the unknown locale provider $provider" ;;
    esac
    [[ ! "${collation,,}" =~ ^(c|posix|c\.utf-?8)$ ]] || collation=default
}

write_defaults() {
    local rules zone="${TZ:-UTC}"
    rules="$(access_rule 127.0.0.1/32 "$loopback_method" && access_rule ::1/128 "$loopback_method" && access_rule all "$host_method")"
    write_default pg_hba.conf "$rules"
    zone="${zone#:}"
    write_default postgresql.conf "listen_addresses = '*'" "timezone = '${zone//\'/\'\'}'"
}

access_rule() {
    case "$2" in
    trust | reject) echo "host all all $1 $2" ;;
    scram-sha-256 | md5 | password) echo "host all all $1 scram-sha-256" ;;
    *) fail "the authentication method \"$2\" is not supported; use scram-sha-256" ;;
    esac
}

# Keeps a file that the user has put there, and replaces that of a failed attempt.
write_default() {
    if [ ! -s "$1" ] || { [ -e seriatim.new ] && [ "$(head -n 1 "$1")" = "$header" ]; }; then
        printf '%s\n' "$header" "${@:2}" >"$1"
    fi
}

start_server() {
    local password line
    rm -rf seriatim.new
    mkdir -m 700 seriatim.new
    printf '%s\n' "$1" "hba_file = 'pg_hba.conf'" >seriatim.new/postgresql.conf
    access_rule 127.0.0.0/8 trust >seriatim.new/pg_hba.conf
    # The role postgres always exists and needs a password. Nobody learns this one.
    password="$(head -c 24 /dev/urandom | base64)"
    exec {announcements}< <(SERIATIM_SUPERUSER_PASSWORD="$password" exec env -u SERIATIM_HTTP_ADDR seriatim embedded \
        --data-dir "$PGDATA/seriatim.new" --sql-addr "$private_host:$PGPORT" --copy-dir "${SERIATIM_COPY_DIR:-$scripts}")
    server=$!
    until [[ "${line:-}" = "sql listening on "* ]]; do read -r -u "$announcements" line; done
    # Programs that wait for PostgreSQL's image expect this line from both of its starts.
    say "database system is ready to accept connections, from init scripts only"
}

# TimescaleDB's image has its extension in every database.
create_superuser_and_database() {
    PGUSER=postgres PGDATABASE=template1 PGOPTIONS='-c default_transaction_read_only=off -c client_min_messages=warning' \
        sql --quiet --set "has_password=$((${#POSTGRES_PASSWORD} > 0))" --set "collation=$collation" <<'END'
\getenv user POSTGRES_USER
\getenv password POSTGRES_PASSWORD
\getenv database POSTGRES_DB
SELECT :'collation' <> 'default' AS has_collation \gset
\if :has_collation
    ALTER SYSTEM SET seriatim.default_collation = :'collation';
\endif
CREATE EXTENSION IF NOT EXISTS timescaledb;
\connect postgres
CREATE EXTENSION IF NOT EXISTS timescaledb;
SELECT :'user' <> 'postgres' AS is_new_user, :'database' NOT IN (SELECT datname FROM pg_database) AS is_new_database \gset
\if :is_new_user
    CREATE ROLE :"user" LOGIN SUPERUSER CREATEDB CREATEROLE REPLICATION BYPASSRLS;
\endif
\if :has_password
    ALTER ROLE :"user" PASSWORD :'password';
\endif
\if :is_new_database
    CREATE DATABASE :"database" OWNER :"user";
\endif
END
}

# Init scripts know this function and the next two by their names in PostgreSQL's image.
docker_process_init_files() {
    local script
    for script in "$@"; do
        [ -e "$script" ] || [ -L "$script" ] || continue
        say "found $script"
        case "$script" in
        *.sh) if [ -x "$script" ]; then "$script"; else source_script "$script"; fi ;;
        *.sql) docker_process_sql --file "$script" ;;
        *.sql.gz) gzip -dc "$script" | docker_process_sql ;;
        *.sql.xz) xz -dc "$script" | docker_process_sql ;;
        *.sql.zst) zstd -dc "$script" | docker_process_sql ;;
        *) say "it is not a script, and is skipped" ;;
        esac
    done
}

docker_process_sql() {
    sql --username "$POSTGRES_USER" --dbname "$POSTGRES_DB" "$@"
}

# file_env NAME [DEFAULT]: exports the variable, and reads it from the file that NAME_FILE names, if that is set.
file_env() {
    local file="$1_FILE" value="${!1:-${2:-}}"
    if [ -n "${!file:-}" ]; then
        [ -z "${!1:-}" ] || fail "set either $1 or $file, and not both"
        value="$(cat -- "${!file}")"
    fi
    export "$1=$value"
    unset "$file"
}

# The script shares its shell with the later ones, and so its variables. If it ended that shell, they would be skipped unnoticed.
source_script() {
    # shellcheck disable=SC2034 # Scripts run "${psql[@]}".
    psql=(docker_process_sql)
    trap 'if [ $? -eq 0 ]; then fail "an init script has called exit, and skipped the later ones; use return, or make it executable"; fi' EXIT
    set +u
    # shellcheck disable=SC1090 # It is the user's.
    . "$1"
    trap - EXIT
}

sql() {
    psql --no-psqlrc --no-password --set ON_ERROR_STOP=1 --pset pager=off "$@"
}

say() {
    echo "seriatim: $1" >&2
}

fail() {
    say "$1"
    exit 1
}

main "$@"
