# Workers that take jobs from a queue. A job stays in the list `running` until its worker has finished it.
#
#   tsctl stack deploy -c deploy/stacks/queue.yaml jobs
#   tsctl exec jobs_queue.1 redis-cli RPUSH waiting hello
#   tsctl service logs jobs_worker
#   tsctl service scale jobs_worker=8

services:
  queue:
    image: localhost/cache:1
    command: redis-server --bind * --protected-mode no --appendonly yes
    volumes: [data:/data]

  worker:
    image: localhost/cache:1
    # Replace `echo` by the program that does the work.
    command:
      - sh
      - -ec
      - |
        while job=$$(redis-cli -e -h queue BLMOVE waiting running LEFT RIGHT 0); do
          echo "done: $$job"
          redis-cli -e -h queue LREM running 1 "$$job" >/dev/null
        done
    depends_on:
      queue: { condition: service_healthy }
    stop_grace_period: 1s
    deploy:
      replicas: 2
      resources:
        limits: { cpus: "0.5", memory: 64m }
      update_config: { parallelism: 0 }

volumes:
  data:
