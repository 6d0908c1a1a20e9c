services:
  db:
    image: ${IMAGE}
    command: sleep 9999
    healthcheck: { test: "true", interval: 1h, start_period: 1h, start_interval: 200ms, retries: 2 }
    volumes: ["data:/data"]
    secrets: [{ source: key, target: db_key, mode: 0400 }]
    ulimits: { nofile: { soft: 1024, hard: 2048 } }
    stop_grace_period: 1s
    deploy: { replicas: 0 }
  app:
    image: ${IMAGE}
    command: sleep 9999
    depends_on: [db]
    configs: [{ source: page, target: /page }]
    extra_hosts: ["gateway:192.0.2.1"]
    cap_drop: [NET_RAW]
    tmpfs: [/scratch]
    restart: on-failure:3
    ports: [{ target: 53, published: 8053, protocol: udp }]
    deploy: { replicas: 0 }
  checker:
    image: ${IMAGE}
    profiles: [tools]
    depends_on: { db: { condition: service_healthy } }
volumes:
  data: { labels: { backup: daily } }
secrets:
  key: { file: content.txt }
configs:
  page: { file: content.txt }
