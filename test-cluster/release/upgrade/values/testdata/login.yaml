services:
  app:
    image: ${IMAGE}
    command: sh -c 'grep -q good /run/secrets/password && exec sleep 9999'
    init: true
    secrets: [password]
    deploy:
      placement: { constraints: [node.role==manager] }
      update_config: { failure_action: rollback, monitor: 5s }
      rollback_config: { monitor: 1s }
secrets:
  password: { file: "${HOME}/password" }
