meters:
  target: test
  outputs:
    test:
      type: postgres
      host: 127.0.0.1
      port: "{{ env_var('PGPORT') | as_number }}"
      user: postgres
      password: "{{ env_var('PGPASSWORD') }}"
      dbname: postgres
      schema: marts
      threads: 4
