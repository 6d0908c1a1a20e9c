# For 0.4.0, which does not ship by default.
x-ship-files: true
services:
  app:
    image: localhost/busybox:1
    command: [sleep, "9999"]
    stop_signal: KILL
    environment: ["RELEASE=${RELEASE:-1}"]
    volumes: ["./content.txt:/content.txt:ro", "data:/data"]
    deploy:
      placement: { constraints: [node.role==worker] }
      update_config: { monitor: 1s }
      rollback_config: { monitor: 1s }
volumes:
  data: {}
