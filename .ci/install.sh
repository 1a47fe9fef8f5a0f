# Installs and starts the programs that tests need. `.ci/stages.sh` reads this file.

# missing WHAT: something that tests need could not be installed.
missing() {
    finish "installing $1" "$SECONDS" 0 1
}

# install PACKAGE...: a machine without apt must bring its own.
install() {
    local sudo=""
    [ "$(id -u)" -eq 0 ] || sudo="sudo"
    $sudo apt-get update -qq && $sudo env DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 install -y -qq "$@" >/dev/null
}

# The PostgreSQL whose answers are the right ones, on loopback and with its files in $scratch. It does not run as root.
postgres="/usr/lib/postgresql/15/bin"
as_postgres() {
    if [ "$(id -u)" -eq 0 ]; then (cd / && runuser -u postgres -- "$@"); else "$@"; fi
}
start_postgres() {
    [ -z "${reference:-}" ] || return 0
    [ -x "$postgres/initdb" ] || install postgresql-15 || return
    [ "$(id -u)" -ne 0 ] || chown postgres "$scratch"
    local port
    port="$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')"
    as_postgres "$postgres/initdb" -D "$scratch/data" -U postgres -E UTF8 --locale=C.UTF-8 -A trust >/dev/null &&
        as_postgres "$postgres/pg_ctl" -D "$scratch/data" -l "$scratch/log" -w \
            -o "-p $port -c listen_addresses=127.0.0.1 -c fsync=off -c wal_level=logical -c jit=off -c unix_socket_directories=$scratch" start >/dev/null &&
        reference="host=127.0.0.1 port=$port user=postgres dbname=postgres"
}
stop_postgres() {
    [ ! -f "$scratch/data/postmaster.pid" ] || as_postgres "$postgres/pg_ctl" -D "$scratch/data" -m immediate stop >/dev/null
    rm -rf "$scratch/data"
    reference=
}

# Debian 12 has no PostgreSQL 18. It goes into $scratch, which the user postgres can read. Debian's package creates that user.
postgres18="${SERIATIM_POSTGRES18:-$scratch/postgres18/bin}"
ensure_postgres18() {
    [ -x "$postgres/initdb" ] || install postgresql-15 || return
    [ -n "${SERIATIM_POSTGRES18:-}" ] || micromamba create -y -q -p "$scratch/postgres18" -c conda-forge postgresql=18 || return
    [ -x "$postgres18/initdb" ]
}

# What reads segments, what speaks to the server, an S3 server and ruff, in an environment of their own beside the compiled dependencies.
python="$CARGO_TARGET_DIR/python"
packages=(duckdb pyarrow "psycopg[binary]" adbc-driver-postgresql adbc-driver-flightsql flightsql-dbapi connectorx polars django asyncpg ruff "moto[s3]" flask flask-cors
    influxdb influxdb-client playwright pyyaml opentelemetry-sdk opentelemetry-exporter-otlp-proto-http)
# Beside a dialect for SQLAlchemy 1, which nothing here uses.
later_packages=(sqlalchemy alembic)
ensure_python() {
    "$python/bin/python" -c 'import duckdb, pyarrow, psycopg, adbc_driver_postgresql, adbc_driver_flightsql, flightsql, connectorx, polars, django, asyncpg, sqlalchemy, alembic, ruff, moto.server, influxdb, influxdb_client, playwright, yaml, opentelemetry.exporter.otlp.proto.http' 2>/dev/null && return
    python3 -m venv --clear "$python" 2>/dev/null ||
        { install python3 python3-venv && python3 -m venv --clear "$python"; } || return
    "$python/bin/pip" install -q --disable-pip-version-check "${packages[@]}" &&
        "$python/bin/pip" install -q --disable-pip-version-check "${later_packages[@]}"
}

# Readers of segments that many still use.
old_python="$CARGO_TARGET_DIR/old-python"
ensure_old_python() {
    command -v java >/dev/null || install default-jre-headless || return
    "$old_python/bin/python" -c 'import pyarrow, pyspark' 2>/dev/null && return
    python3 -m venv --clear "$old_python" &&
        "$old_python/bin/pip" install -q --disable-pip-version-check "pyarrow==15.*" "numpy<2" "pyspark==3.5.*"
}

# Clients for Node.js, Java and Ruby, at the versions whose answers are kept.
node_modules="$CARGO_TARGET_DIR/node/node_modules"
ensure_node() {
    command -v node >/dev/null && command -v npm >/dev/null || install nodejs npm || return
    [ ! -d "$node_modules/typeorm" ] || return 0
    mkdir -p "$CARGO_TARGET_DIR/node" && cp tests/clients/node/package.json "$CARGO_TARGET_DIR/node" &&
        npm install --prefix "$CARGO_TARGET_DIR/node" --no-package-lock --no-audit --no-fund --silent
}
jdbc="/usr/share/java/postgresql.jar"
ensure_java() {
    command -v javac >/dev/null && [ -f "$jdbc" ] || install default-jdk-headless libpostgresql-jdbc-java
}
ensure_ruby() {
    ruby -e 'require "active_record"; require "pg"' 2>/dev/null || install ruby-activerecord ruby-pg
}

# Only unpacked: its package would start it as a service.
ensure_prometheus() {
    PATH="$PATH:$CARGO_TARGET_DIR/prometheus/usr/bin"
    command -v prometheus >/dev/null && return
    install dpkg && (cd "$scratch" && apt-get download -qq prometheus && dpkg -x prometheus_*.deb "$CARGO_TARGET_DIR/prometheus")
}

# Likewise.
ensure_vmalert() {
    PATH="$PATH:$CARGO_TARGET_DIR/victoria-metrics/usr/bin"
    command -v vmalert >/dev/null && return
    install dpkg &&
        (cd "$scratch" && apt-get download -qq victoria-metrics && dpkg -x victoria-metrics_*.deb "$CARGO_TARGET_DIR/victoria-metrics")
}

# Likewise. Debian's build reads its templates from a fixed place.
ensure_alertmanager() {
    PATH="$PATH:$CARGO_TARGET_DIR/alertmanager/usr/bin"
    local templates="/usr/share/prometheus/alertmanager" sudo=""
    command -v prometheus-alertmanager >/dev/null && [ -f "$templates/default.tmpl" ] && return
    [ "$(id -u)" -eq 0 ] || sudo="sudo"
    install dpkg &&
        (cd "$scratch" && apt-get download -qq prometheus-alertmanager && dpkg -x prometheus-alertmanager_*.deb "$CARGO_TARGET_DIR/alertmanager") &&
        $sudo mkdir -p "$templates" && $sudo cp "$CARGO_TARGET_DIR/alertmanager$templates"/*.tmpl "$templates"
}

# Likewise. pgbench comes with PostgreSQL.
ensure_pgbouncer() {
    PATH="$PATH:$CARGO_TARGET_DIR/pgbouncer/usr/sbin"
    pgbouncer --version 2>/dev/null && return
    install libc-ares2 libevent-2.1-7 &&
        (cd "$scratch" && apt-get download -qq pgbouncer && dpkg -x pgbouncer_*.deb "$CARGO_TARGET_DIR/pgbouncer")
}

# Debian 12 has no mdBook. Without conda-forge's client, it is compiled once.
ensure_mdbook() {
    local home="$CARGO_TARGET_DIR/mdbook" version=0.5.2
    PATH="$home/bin:$PATH"
    [ ! -x "$home/bin/mdbook" ] || return 0
    if command -v micromamba >/dev/null; then
        micromamba create -y -q -p "$home" -c conda-forge "mdbook=$version"
    else
        cargo install --quiet --locked --root "$home" --target-dir "$scratch/mdbook" "mdbook@$version"
    fi
}

# Installs the clients that are missing, and tells the tests where they are.
ensure_clients() {
    [ -x "$postgres/initdb" ] || install postgresql-15 || missing "PostgreSQL"
    command -v psql >/dev/null || install postgresql-client || missing "psql"
    ensure_python || missing "the clients and readers for Python"
    ensure_node && ensure_java && ensure_ruby || missing "the clients for Node.js, Java and Ruby"
    command -v chromium >/dev/null || install --no-install-recommends chromium || missing "Chromium"
    command -v ip >/dev/null || install iproute2 || missing "ip"
    ensure_prometheus || missing "Prometheus"
    ensure_vmalert || missing "vmalert"
    ensure_alertmanager || missing "Alertmanager"
    ensure_pgbouncer || missing "PgBouncer"
    export SERIATIM_PYTHON="$python/bin/python" SERIATIM_NODE_MODULES="$node_modules" SERIATIM_JDBC="$jdbc" SERIATIM_RUBY=ruby
}

# The binary of the previous release. It is built once from this repository's history, and outlives `cargo clean`.
previous_release=aa2d92c
previous_binary="$HOME/.cache/seriatim-releases/$previous_release/seriatim"
ensure_previous_release() {
    [ ! -x "$previous_binary" ] || return 0
    mkdir -p "$scratch/previous" "$(dirname "$previous_binary")" &&
        git archive "$previous_release" | tar -xm -C "$scratch/previous" &&
        (cd "$scratch/previous" && cargo build --release --locked) &&
        cp "$CARGO_TARGET_DIR/release/seriatim" "$previous_binary"
}
