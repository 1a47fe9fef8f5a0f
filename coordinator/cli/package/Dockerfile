# From the root of the repository: docker build -f coordinator/cli/package/Dockerfile -t seriatim:0.5.0 .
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
# The roots for backups to S3.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /usr/local/bin/seriatim /usr/local/bin/
COPY LICENSE /usr/share/doc/seriatim/copyright
COPY coordinator/protocols/frontend/console/vendor/LICENSES.txt /usr/share/doc/seriatim/console-licenses.txt
RUN useradd --uid 10001 --user-group --no-log-init --home-dir /var/lib/seriatim seriatim \
    && install -d -o seriatim -g seriatim /var/lib/seriatim /etc/seriatim
USER 10001:10001
WORKDIR /var/lib/seriatim
VOLUME /var/lib/seriatim
# Below the volume, whose root may have a lost+found.
ENV SERIATIM_DATA_DIR=/var/lib/seriatim/data
# SQL, the other servers, the data node, and HTTP.
EXPOSE 5433 5434 5435 8086
ENTRYPOINT ["seriatim"]
CMD ["embedded", "--sql-addr=0.0.0.0:5433", "--http-addr=0.0.0.0:8086"]
