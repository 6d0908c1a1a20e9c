# PostgreSQL with a replica on another node. See docs/guides/databases.md.
#
#   openssl rand -hex 16 | tsctl secret create pg_password -
#   tsctl stack deploy -c deploy/stacks/postgres.yaml pg
#   tsctl exec -it pg_db.1 psql

x-server: &server
  image: localhost/postgres:1
  environment: { PGDATA: /data/postgres }
  secrets: [pg_password]
  healthcheck:
    test: pg_isready -h 127.0.0.1
    interval: 3s
  # A recovery may take long, and a restart would begin it again.
  x-on-unhealthy: wait
  # With SIGTERM, the server waits until all clients have left.
  stop_signal: SIGINT
  stop_grace_period: 2m
  x-drain-timeout: 1s
  networks: [backend]

services:
  db:
    <<: *server
    entrypoint:
      - sh
      - -ec
      - |
        if [ "$$1" = postgres ] && [ ! -d "$$PGDATA" ]; then
          rm -rf /data/new
          initdb -D /data/new --data-checksums --auth-local trust --auth-host scram-sha-256 --pwfile /run/secrets/pg_password
          printf 'host %s all all scram-sha-256\n' all replication >> /data/new/pg_hba.conf
          mv /data/new "$$PGDATA"
        fi
        export PGPASSWORD="$$(cat /run/secrets/pg_password)"
        exec "$$@"
      - entrypoint
    command: postgres -c listen_addresses=* -c wal_keep_size=1GB
    volumes: [primary:/data]

  replica:
    <<: *server
    entrypoint:
      - sh
      - -ec
      - |
        export PGPASSWORD="$$(cat /run/secrets/pg_password)"
        if [ "$$1" = postgres ] && [ ! -d "$$PGDATA" ]; then
          rm -rf /data/new
          pg_basebackup -h db -D /data/new --checkpoint fast --write-recovery-conf
          mv /data/new "$$PGDATA"
        fi
        exec "$$@"
      - entrypoint
    command: postgres -c listen_addresses=*
    volumes: [replica:/data]
    x-avoid: [db]
    depends_on:
      db: { condition: service_healthy }

networks:
  backend: { internal: true }

volumes:
  primary:
    # This needs a repository: tsctl cluster update --backup-repository
    x-backup:
      schedule: "0 3 * * *"
      keep: { last: 3, daily: 7, weekly: 4 }
      # The restored server then has less of its log to replay.
      before: psql -c CHECKPOINT
  replica:
    # It copies the primary again.
    x-backup: false

secrets:
  pg_password: { external: true }
