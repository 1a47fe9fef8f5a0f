# Keeps Prometheus' samples in Seriatim, and watches the three servers.
remote_read:
  - url: https://db1:8086/api/v1/read?db=metrics
    basic_auth: { username: agent, password: agent-secret }
    tls_config: { ca_file: /etc/seriatim/ca.crt }

remote_write:
  - url: https://db1:8086/api/v1/write?db=metrics
    basic_auth: { username: agent, password: agent-secret }
    tls_config: { ca_file: /etc/seriatim/ca.crt }

rule_files: [alerts.yml]

scrape_configs:
  - job_name: seriatim
    scrape_interval: 5s
    static_configs:
      - targets: ["db1:8086", "db2:8086", "db3:8086"]
