services:
  migrate:
    image: ${IMAGE}
    command: sh -c 'echo >> /data/runs; echo attempt $$(wc -l < /data/runs); exit 1'
    restart: "no"
    volumes: [data:/data]
    deploy:
      placement: { constraints: [node.role==manager] }
volumes:
  data: {}
