# Three members of etcd on three nodes. See docs/guides/databases.md.
#
#   tsctl stack deploy -c deploy/stacks/etcd.yaml kv
#   tsctl service run kv_etcd etcdctl --endpoints etcd:2379 put greeting hello

services:
  etcd:
    image: localhost/etcd:1
    command: etcd
    environment:
      ETCD_NAME: "{{.Task.Slot}}"
      ETCD_DATA_DIR: /data
      # These names exist before the members are healthy, and follow them to other nodes.
      ETCD_INITIAL_CLUSTER: 1=http://1.etcd:2380,2=http://2.etcd:2380,3=http://3.etcd:2380
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://{{.Task.Slot}}.etcd:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://{{.Task.Slot}}.etcd:2379
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    healthcheck:
      test: etcdctl endpoint health
      interval: 3s
      timeout: 3s
      retries: 2
    # A member without a quorum is unhealthy, and a restart would not help it.
    x-on-unhealthy: wait
    volumes: [data:/data]
    networks: [backend]
    deploy:
      replicas: 3
      placement: { max_replicas_per_node: 1 }

networks:
  backend: { internal: true }

volumes:
  data:
