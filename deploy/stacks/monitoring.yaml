# Prometheus with the metrics of all nodes, also of those that join later, and with alerts.
#
#   make images && tsctl image load -i build/images/*/prometheus-1.tar
#   tsctl stack deploy -c deploy/stacks/monitoring.yaml monitoring
#
# In the example cluster of `make up`, the sockets of the agents are in other folders:
#
#   sudo RUN_DIR='/var/lib/tswarm-test/tswarm/{{.Node.Hostname}}/run' \
#     ./bin/tsctl stack deploy -c deploy/stacks/monitoring.yaml monitoring
#
# Then open http://127.0.0.1:9090/classic/alerts on any node, for example through `ssh -L 9090:127.0.0.1:9090 NODE`.

services:
  # Gives Prometheus access to the metrics of the node's agent, which has them on a Unix socket.
  exporter:
    image: localhost/tools:1
    command: socat TCP-LISTEN:9323,fork,reuseaddr UNIX-CONNECT:/metrics/metrics.sock
    volumes: ["${RUN_DIR:-/run/tswarm}/metrics:/metrics"]
    deploy:
      mode: global
      resources:
        limits: { memory: 32m }

  prometheus:
    image: localhost/prometheus:1
    command: --config.file=/etc/prometheus/prometheus.yaml
    configs:
      - { source: prometheus, target: /etc/prometheus/prometheus.yaml }
      - { source: alerts, target: /etc/prometheus/alerts.yaml }
    ports: ["127.0.0.1:9090:9090"]
    volumes: [data:/data]

configs:
  alerts:
    file: ../monitoring/alerts.yaml
  prometheus:
    content: |
      global: { scrape_interval: ${INTERVAL:-15s}, evaluation_interval: ${INTERVAL:-15s} }
      rule_files: [alerts.yaml]
      scrape_configs:
        - job_name: tswarm
          dns_sd_configs:
            - { names: [tasks.exporter], type: A, port: 9323, refresh_interval: ${INTERVAL:-15s} }

volumes:
  data:
