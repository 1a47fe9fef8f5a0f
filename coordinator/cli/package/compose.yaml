# Three servers on one machine, with certificates of their own:
#   SERIATIM_SUPERUSER_PASSWORD=secret docker compose -f coordinator/cli/package/compose.yaml up --detach
name: seriatim

x-environment: &environment
  SERIATIM_SUPERUSER_PASSWORD: ${SERIATIM_SUPERUSER_PASSWORD:?choose a password for the role postgres}
  PGPASSWORD: ${SERIATIM_SUPERUSER_PASSWORD}

x-server: &server
  image: seriatim:0.6.0
  pull_policy: never
  command:
    - server
    - --peers=db1,db2,db3
    - --tls=/etc/seriatim/db1.pem
    - --sql-addr=0.0.0.0:5433
    - --http-addr=0.0.0.0:8086
  depends_on:
    certificates: {condition: service_completed_successfully}
  healthcheck:
    test: [CMD, seriatim, sql, -c, SELECT 1]
    interval: 10s
    start_period: 10m
  # Each server sizes its memory by this limit.
  mem_limit: 2g
  restart: unless-stopped
  stop_grace_period: 1m

services:
  # Makes one certificate for all three names. The CA's key stays in a volume that no server has.
  certificates:
    image: seriatim:0.6.0
    build: {context: ../../.., dockerfile: coordinator/cli/package/Dockerfile}
    pull_policy: build
    entrypoint: [sh, -ec]
    command:
      - |
        test -e certs/db1.pem || seriatim cert create --server db1,db2,db3,localhost,127.0.0.1
        cp -p certs/db1.pem certs/ca.crt /etc/seriatim
    volumes: ["ca:/var/lib/seriatim", "tls:/etc/seriatim"]
  db1:
    <<: *server
    environment: {<<: *environment, SERIATIM_MEMBER: "1"}
    ports: ["127.0.0.1:5433:5433", "127.0.0.1:8086:8086"]
    volumes: ["db1:/var/lib/seriatim", "tls:/etc/seriatim:ro"]
  db2:
    <<: *server
    environment: {<<: *environment, SERIATIM_MEMBER: "2"}
    ports: ["127.0.0.1:5443:5433", "127.0.0.1:8087:8086"]
    volumes: ["db2:/var/lib/seriatim", "tls:/etc/seriatim:ro"]
  db3:
    <<: *server
    environment: {<<: *environment, SERIATIM_MEMBER: "3"}
    ports: ["127.0.0.1:5453:5433", "127.0.0.1:8088:8086"]
    volumes: ["db3:/var/lib/seriatim", "tls:/etc/seriatim:ro"]

volumes:
  ca:
  tls:
  db1:
  db2:
  db3:
