# The part of check.sh that tests the conventions of PostgreSQL's image. It uses that script's functions and variables.
# shellcheck shell=sh disable=SC2154

role="O'Neil \"x\""
password="it's \$(a) \\ :b \"c\""
# An address that is not loopback, given to the container's own interface.
outer_host=192.0.2.1

check_postgres_conventions() {
    write_init_scripts
    check_failed_first_start
    check_first_start
    check_second_start
    check_volume_paths
    check_refusals
    echo "The image follows the conventions of PostgreSQL's."
}

write_init_scripts() {
    mkdir init pgdata
    echo "$password" | install -m 600 /dev/stdin password
    echo "CREATE TABLE steps (position serial, name text); COPY steps (name) FROM '/docker-entrypoint-initdb.d/rows.csv';" >init/1.sql
    echo sql >init/rows.csv
    echo "INSERT INTO steps (name) VALUES ('gz')" | gzip >"init/2 b.sql.gz"
    cat >init/3.sh <<'END'
"${psql[@]}" -c "INSERT INTO steps (name) VALUES ('sh')"
printf '%s\n' "app.file = 'script'" "app.option = 'script'" >>"$PGDATA/postgresql.conf"
END
}

# The volume and the secret belong to root.
start_service() {
    start_container --volume "$scratch/pgdata:/var/lib/postgresql/data" --volume "$scratch/init:/docker-entrypoint-initdb.d:ro" \
        --volume "$scratch/password:/password:ro" --env POSTGRES_PASSWORD_FILE=/password --env "POSTGRES_USER=$role" \
        --env POSTGRES_DB=My-app --env TZ=Asia/Tokyo "$@"
}

# The next attempt must inherit neither the table nor the trust.
check_failed_first_start() {
    echo 'SELECT 1 / 0; SELECT 1;' >init/4.sql
    start_service --env POSTGRES_HOST_AUTH_METHOD=trust "seriatim:$version"
    expect "the exit code after a failed script" 3 "$(private_podman wait "$container")"
    rm init/4.sql
}

check_first_start() {
    printf '#!/bin/sh\nmkfifo /tmp/gate && cat /tmp/gate\n' | install /dev/stdin init/4.sh
    start_service --env "POSTGRES_INITDB_ARGS=-k -E 'UTF-8' --locale=en_US.utf8" "seriatim:$version" \
        postgres -c shared_buffers=1GB -c "app.option=$password" --max-connections=17
    wait_for test -p /tmp/gate
    expect_failure "no response" inside pg_isready
    expect_failure "no response" inside pg_isready -h localhost
    private_podman exec --user postgres "$container" sh -c ': >/tmp/gate'
    wait_for pg_isready
    expect "the server's user" 10001 "$(inside stat -c %u /proc/1)"
    expect "the lines that say it is ready" 2 "$(private_podman logs "$container" 2>&1 | grep -c 'ready to accept connections')"
    expect "the order of the locale" t "$(query "SELECT 'a' < 'B'")"
    expect "the owner of a command's files" 10001 "$(inside sh -c 'cd /tmp && seriatim cert create --server a >&2 && stat -c %u certs')"
    expect "the settings" "script|$password|17|Asia/Tokyo" "$(query "SELECT current_setting('app.file'), current_setting('app.option'),
        current_setting('max_connections'), current_setting('TimeZone')")"
    expect "the extension" 1 "$(query "SELECT count(*) FROM pg_extension WHERE extname = 'timescaledb'")"
    expect "the superuser" on "$(log_in "$role" "$password")"
    expect_failure "password authentication failed" log_in "$role" wrong
    expect_failure "password authentication failed" log_in postgres "$password"
    query "INSERT INTO steps (name) VALUES ('client')"
    stop_container
}

check_second_start() {
    start_service --user postgres --read-only --cap-drop ALL --env POSTGRES_PASSWORD_FILE= --env POSTGRES_PASSWORD=changed "seriatim:$version"
    wait_for pg_isready
    expect "the rows" sql,gz,sh,client "$(query "SELECT string_agg(name, ',' ORDER BY position) FROM steps")"
    expect "a setting without its option" script "$(query 'SHOW app.option')"
    expect "the first password's login" on "$(log_in "$role" "$password")"
    stop_container
}

check_volume_paths() {
    for user_and_path in 1000:/home/postgres/pgdata 1001:/var/lib/postgresql 0:/var/lib/seriatim; do
        user="${user_and_path%:*}"
        for statement in 'CREATE TABLE kept (n int)' 'DROP TABLE kept'; do
            start_container --user "$user" --volume "volume$user:${user_and_path#*:}" --env POSTGRES_PASSWORD=secret "seriatim:$version"
            wait_for pg_isready
            inside psql -qc "$statement"
            stop_container
        done
    done
}

check_refusals() {
    mkdir -p old/18/docker
    echo 18 >old/18/docker/PG_VERSION
    before="$(find old -printf '%p %U %C@\n')"
    start_container --volume "$scratch/old:/var/lib/postgresql" --env POSTGRES_PASSWORD=secret --env PGDATA=/tmp/new "seriatim:$version" \
        sleep "$container_seconds_max"
    for path in "" /var/lib/postgresql /var/lib/postgresql/18/docker/inner; do
        expect_failure "seriatim import" inside env "PGDATA=$path" docker-entrypoint.sh
    done
    expect "PostgreSQL's directory" "$before" "$(find old -printf '%p %U %C@\n')"
    expect_failure "needs a password" inside env POSTGRES_PASSWORD= docker-entrypoint.sh
    expect_failure "not both" inside env POSTGRES_PASSWORD_FILE=/dev/null docker-entrypoint.sh
    expect_failure ldap inside env POSTGRES_HOST_AUTH_METHOD=ldap docker-entrypoint.sh
    expect_failure "only encoding" inside env POSTGRES_INITDB_ARGS=--encoding=LATIN1 docker-entrypoint.sh
    for setting in ssl=on archive_mode=on no_such_setting=1; do
        expect_failure "${setting%=*}" inside docker-entrypoint.sh -c "$setting"
    done
    expect_failure missing.conf inside docker-entrypoint.sh -c config_file=/missing.conf
}

query() {
    inside psql -U "$role" -d My-app -qAtc "$1"
}

log_in() {
    nsenter --target "$(state Pid)" --net ip address replace "$outer_host/32" dev lo
    inside env "PGPASSWORD=$2" psql -h "$outer_host" -U "$1" -d My-app -Atc 'SHOW is_superuser'
}

# Takes a part of the message, and then the command.
expect_failure() {
    message="$1"
    shift
    if printed="$("$@" 2>&1)"; then fail "$* should have failed"; fi
    case "$printed" in
    *"$message"*) ;;
    *) fail "$* should have said \"$message\", but said: $printed" ;;
    esac
}
