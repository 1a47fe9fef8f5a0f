# For /etc/grafana/provisioning/datasources.
apiVersion: 1
datasources:
  - name: Seriatim
    uid: seriatim
    type: postgres
    url: db1:5433
    user: grafana
    secureJsonData:
      password: grafana-secret
    jsonData:
      database: metrics
      sslmode: verify-full
      tlsConfigurationMethod: file-path
      sslRootCertFile: /etc/seriatim/ca.crt
      postgresVersion: 1500
      timescaledb: true
