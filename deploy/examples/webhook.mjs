// Posts the failures of a tswarm cluster to a webhook. From its first start on, NATS keeps what is not posted yet.
// Usage: npm install @nats-io/transport-node @nats-io/jetstream && node webhook.mjs NATS_URL WEBHOOK_URL
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";

const FAILURES = ["task.die", "task.reject", "task.give_up", "service.update_paused", "node.down", "node.degraded"];
const STREAM = "tswarm-default"; // "tswarm-" and the name of the cluster
const CONSUMER = { durable_name: "webhook", deliver_policy: "new", ack_policy: "explicit", max_ack_pending: 1 };
const [servers, webhook] = process.argv.slice(2);

const postFailure = async (event) => {
  // Tasks of jobs also end with `task.die`, but without an error.
  if (!FAILURES.includes(event.type.replace("tswarm.", "")) || event.data.reason === "exit code 0") return;
  const body = JSON.stringify({ text: `${event.type} ${event.subject}: ${event.data.reason ?? ""}`, event });
  const response = await fetch(webhook, { method: "POST", body, headers: { "content-type": "application/json" } });
  if (!response.ok) throw new Error(`the webhook answered ${response.status}`);
};

const connection = await connect({ servers, maxReconnectAttempts: -1 });
await (await jetstreamManager(connection)).consumers.add(STREAM, CONSUMER);
const consumer = await jetstream(connection).consumers.get(STREAM, CONSUMER.durable_name);
for await (const message of await consumer.consume()) {
  try {
    await postFailure(message.json());
    message.ack();
  } catch (error) {
    console.error(error.message);
    message.nak(5_000);
  }
}
