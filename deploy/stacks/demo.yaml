# The example stack: three services on one overlay network that spans all nodes.
#
#   tsctl stack deploy -c deploy/stacks/demo.yaml demo
#   tsctl exec demo_client.1 curl -s http://web/          by the virtual IP, balanced over the backends on all nodes
#   tsctl exec demo_client.1 curl -s http://tasks.web/    by the addresses of the tasks
#   tsctl exec demo_client.1 sh -c 'echo PING | nc -w1 cache 6379'

x-update: &rolling
  parallelism: 1
  order: stop-first

services:
  web:
    image: localhost/web:${WEB_VERSION:-1}
    networks: [backend]
    # A browser opens the second route without trusting the cluster's local CA.
    x-ports: [demo.localhost:80/https, plain.demo.localhost:80/http]
    deploy:
      replicas: 3
      update_config: *rolling

  cache:
    image: localhost/cache:1
    networks: [backend]

  client:
    image: localhost/tools:1
    # Sends requests to the others all the time, which `tsctl net flows` and `tsctl dashboard` show.
    command: sh -c "while sleep 2; do curl -s http://web/; echo PING | nc -w1 cache 6379; done >/dev/null"
    networks: [backend]
    stop_grace_period: 1s
    deploy:
      replicas: 3

networks:
  backend:
    driver: overlay
