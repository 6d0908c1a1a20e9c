services:
  api:
    image: ${IMAGE}
    networks: [back]
    x-ports: [api.test/v1:8000/http]
    x-policy:
      allow_to: [{ to: db, ports: [5432] }]
    deploy: { replicas: 0 }
  db:
    image: ${IMAGE}
    networks: [back]
    x-policy:
      mode: audit
      allow_from: [{ from: "label:role=backup", ports: ["9187-9190/tcp"] }]
    deploy: { replicas: 0 }
networks:
  back:
    x-policy: { default: deny }
