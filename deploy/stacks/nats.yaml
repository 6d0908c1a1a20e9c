# Three NATS servers with JetStream. They find each other by the names of the service's tasks, and keep their data when
# they are replaced. To store the events of the cluster in them:
#
#   tsctl stack deploy -c deploy/stacks/nats.yaml bus
#   tsctl cluster update --event-bus nats://127.0.0.1:4222

services:
  nats:
    image: localhost/nats:1
    command: --config /etc/nats.conf
    environment:
      NAME: "nats{{.Task.Slot}}"
    configs: [{ source: server, target: /etc/nats.conf }]
    # Only programs on the nodes can connect. Without this address, set up authentication first.
    ports: ["127.0.0.1:4222:4222"]
    volumes: [data:/data]
    deploy:
      replicas: 3
      update_config: { parallelism: 1, monitor: 10s }

configs:
  server:
    content: |
      server_name: $$NAME
      jetstream { store_dir: /data }
      cluster {
        name: bus
        listen: 0.0.0.0:6222
        routes: [nats://1.nats:6222, nats://2.nats:6222, nats://3.nats:6222]
      }

volumes:
  # Each server has its own, also if several run on one node.
  data: { name: "${COMPOSE_PROJECT_NAME}_data{{.Task.Slot}}" }
