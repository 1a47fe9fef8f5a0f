# Names the tools that the checks need, and finds out which are there. `has_TOOL` changes nothing; `.ci/install` has `install_TOOL`.
# shellcheck disable=SC2034 # Other scripts use the variables.

if [ "$(uname)" != Linux ]; then
    echo "$0 needs Linux. Run it in a container or a virtual machine with Debian 12." >&2
    exit 2
fi
. .ci/env.sh

clients=(postgres python node java ruby chromium iproute prometheus victoriametrics alertmanager pgbouncer influxdb)
tools_of_gate=("${clients[@]}" console checkers)
tools_of_long=(readers postgis containers linters)
# Debian 12 lacks PostgreSQL 18. If there is no other way to get it, the gate lists its tests as skipped.
if [ -n "${SERIATIM_POSTGRES18:-}" ] || hash micromamba 2>/dev/null; then tools_of_gate+=(postgres18); fi
without_postgres18="The tests with PostgreSQL 18 are skipped. Install micromamba, or set SERIATIM_POSTGRES18 to the folder of its programs."

console=coordinator/protocols/frontend/console
alertmanager_templates=/usr/share/prometheus/alertmanager
postgres18="${SERIATIM_POSTGRES18:-$CARGO_TARGET_DIR/postgres18/bin}"
postgis="${SERIATIM_POSTGIS:-$CARGO_TARGET_DIR/postgis/bin}"
mdbook_version=0.5.2
cargo_deny_version=0.19.0

has_postgres() { [ -x "$SERIATIM_POSTGRES15/initdb" ] && hash psql pg_dump pgbench python3; }
has_python() { is_installed_from .ci/requirements.txt python && [ -x "$SERIATIM_PYTHON" ]; }
has_node() { is_installed_from tests/clients/node/package-lock.json node && hash node; }
has_java() { hash javac && [ -f "$SERIATIM_JDBC" ]; }
has_ruby() { "$SERIATIM_RUBY" -e 'gem "activerecord"; gem "pg"'; }
has_chromium() { hash chromium; }
has_iproute() { hash ip; }
has_prometheus() { hash prometheus promtool; }
has_victoriametrics() { hash victoria-metrics vmalert; }
has_alertmanager() { hash prometheus-alertmanager && [ -f "$alertmanager_templates/default.tmpl" ]; }
has_pgbouncer() { pgbouncer --version; }
has_influxdb() { hash influxd; }
has_console() { is_installed_from "$console/package-lock.json" console && hash node npm; }
has_checkers() { [[ "$(mdbook --version)" == *"$mdbook_version" && "$(cargo-deny --version)" == *"$cargo_deny_version" ]]; }
has_readers() { is_installed_from .ci/requirements-readers.txt old-python && [ -x "$SERIATIM_OLD_PYTHON" ] && hash java; }
has_postgres18() { [ -x "$postgres18/initdb" ]; }
has_postgis() { [ -x "$postgis/initdb" ]; }
has_containers() { hash buildah debootstrap podman runc ip && python3 -c 'import ensurepip'; }
has_linters() { PATH="$CARGO_TARGET_DIR/linters/bin:$PATH" hash actionlint shellcheck; }

# is_installed_from VERSIONS FOLDER: an installation ends by copying its file of versions into its folder of the cache.
is_installed_from() {
    cmp -s "$1" "$CARGO_TARGET_DIR/$2/installed"
}

# lacking TOOL...: prints those that are missing or out of date, on one line.
lacking() {
    local tool absent=()
    for tool in "$@"; do "has_$tool" &>/dev/null || absent+=("$tool"); done
    echo "${absent[*]}"
}

has() {
    [ -z "$(lacking "$@")" ]
}

gate_has_postgres18() {
    [[ " ${tools_of_gate[*]} " == *" postgres18 "* ]]
}
