import type { Issue } from "#base/errors.ts";
import type { EventBus } from "#proto/gen/types.ts";
import { isNot } from "#proto/model/reasons.ts";
import { Issues } from "#specs/issues.ts";

/** "nats://host", "tls://host:4222", "nats://[fd00::1]:4222" */
const SERVER = /^(nats|tls):\/\/([\w.-]+|\[[\da-fA-F:.]+\])(:\d{1,5})?\/?$/;

const USE_SECRET = 'Store "user:password" in a secret, and name it with --event-bus-credentials';

export const eventBusIssues = (bus: EventBus | undefined): Issue[] => {
  const { servers = [], ca = "" } = bus ?? {};
  const issues = new Issues();
  const field = "eventBus.servers";
  // The address is shown to everyone who can see the cluster's status.
  for (const server of servers)
    if (server.includes("@")) issues.add(field, "an address must not contain a user or a password", USE_SECRET);
    else if (!SERVER.test(server))
      issues.add(field, isNot(server, "the address of a NATS server"), 'Write it like "nats://nats1:4222"');
  // Users who name a CA expect encryption, but the addresses decide about that.
  issues.check(
    ca === "" || servers.some((server) => server.startsWith("tls:")),
    "eventBus.ca",
    'a CA has no effect with "nats://"',
    'Write the addresses with "tls://", or remove the CA with --event-bus-ca ""',
  );
  return issues.list;
};
