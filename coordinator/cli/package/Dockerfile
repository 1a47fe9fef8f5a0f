# From the root of the repository: docker build -f coordinator/cli/package/Dockerfile -t seriatim:0.6.0 .
# build.sh uses this file too. It brings its own base, and a folder that takes the place of the stage "build".
ARG BASE=debian:bookworm-slim

FROM rust:1.95-bookworm AS build
WORKDIR /src
COPY . .
# The commit that --version names, because .git is not copied.
ARG SERIATIM_COMMIT=""
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --release --locked && install target/release/seriatim /usr/local/bin/seriatim

FROM ${BASE}
# For health checks and init scripts. The base of build.sh has these already.
RUN command -v psql || { apt-get update && apt-get install --yes --no-install-recommends postgresql-client xz-utils zstd \
    && rm -rf /var/lib/apt/lists/*; }
# The roots for backups to S3.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /usr/local/bin/seriatim /usr/local/bin/
COPY LICENSE /usr/share/doc/seriatim/copyright
COPY coordinator/protocols/frontend/console/vendor/LICENSES.txt /usr/share/doc/seriatim/console-licenses.txt
COPY coordinator/cli/package/image/docker-entrypoint.sh /usr/local/bin/
COPY coordinator/cli/package/image/initialize.sh /usr/local/lib/seriatim/
# postgres is a second name of the same user. A new volume takes the mode of its path, and must suit any --user.
# The link comes first in PATH, so the command seriatim gives up root even under another entry point.
RUN useradd --uid 10001 --user-group --no-log-init --home-dir /var/lib/seriatim seriatim \
    && groupadd --non-unique --gid 10001 postgres \
    && useradd --non-unique --uid 10001 --gid 10001 --no-log-init --home-dir /var/lib/postgresql postgres \
    && install -d -o seriatim -g seriatim /var/lib/seriatim /etc/seriatim \
    && install -d -o seriatim -g seriatim -m 1777 /var/lib/postgresql /var/lib/postgresql/data \
        /home/postgres/pgdata /home/postgres/pgdata/data \
    && install -d /docker-entrypoint-initdb.d \
    && ln -s ../bin/docker-entrypoint.sh /usr/local/sbin/seriatim
WORKDIR /var/lib/seriatim
VOLUME /var/lib/seriatim
# Below the volume, whose root may have a lost+found.
ENV SERIATIM_DATA_DIR=/var/lib/seriatim/data
# Without these, psql would look for a Unix socket, and for a role with the name of the system's user.
ENV PGHOST=127.0.0.1 PGUSER=postgres
ENV LANG=C.UTF-8
# SQL in place of PostgreSQL, SQL, the other servers, the data node, and HTTP.
EXPOSE 5432 5433 5434 5435 8086
# It starts as root, which owns a new bind mount, and runs the server as user 10001.
ENTRYPOINT ["docker-entrypoint.sh"]
CMD []
