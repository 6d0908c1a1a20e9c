# Only keys that the oldest release knows.
services:
  front:
    image: ${IMAGE}
    command: ["sleep", "9999"]
    environment: { MODE: fast, LEVEL: "${LEVEL:-3}" }
    labels: { side: front }
    networks: { inner: { aliases: [entry] } }
    ports: ["8090:80"]
    stop_grace_period: 1s
    deploy:
      labels: { team: shop }
      placement: { constraints: [node.role==manager] }
      resources: { limits: { cpus: "0.5", memory: 64M } }
      update_config: { parallelism: 2, delay: 3s, monitor: 1s, order: start-first }
networks:
  inner:
    ipam: { config: [{ subnet: 10.79.0.0/24 }] }
