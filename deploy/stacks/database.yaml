# A web application whose database is migrated before each new version of the application starts.
#
#   tsctl stack deploy -c deploy/stacks/database.yaml shop
#   tsctl exec shop_db.1 redis-cli GET schema

services:
  web:
    image: localhost/web:1
    ports: ["${PORT:-8080}:80"]
    networks: [frontend, backend]
    depends_on:
      migration: { condition: service_completed_successfully }
    deploy:
      replicas: 2
      update_config: { order: start-first, failure_action: rollback }

  migration:
    image: localhost/cache:1
    command: redis-cli -e -h db SET schema 1
    networks: [backend]
    depends_on:
      db: { condition: service_healthy }
    restart: on-failure:5

  db:
    image: localhost/cache:1
    command: redis-server --bind * --protected-mode no --appendonly yes
    networks: [backend]
    volumes: [data:/data]
    stop_grace_period: 30s

networks:
  frontend:
  # The database can't be reached from outside, and can't connect to it.
  backend: { internal: true }

volumes:
  data:
