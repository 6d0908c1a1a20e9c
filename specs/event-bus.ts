import type { Issue } from "#base/errors.ts";
import type { EventBus } from "#proto/gen/types.ts";

/** "nats://host", "tls://host:4222", "nats://[fd00::1]:4222" */
const SERVER = /^(nats|tls):\/\/([\w.-]+|\[[\da-fA-F:.]+\])(:\d{1,5})?\/?$/;

/** Returns an issue for each server whose address can't be used. */
const serverIssues = (servers: readonly string[]): Issue[] =>
  servers.flatMap((server): Issue[] => {
    const field = "eventBus.servers";
    // The address is shown to everyone who can see the cluster's status.
    if (server.includes("@"))
      return [
        {
          field,
          reason: "an address must not contain a user or a password",
          remedy: 'Store "user:password" in a secret, and name it with --event-bus-credentials',
        },
      ];
    if (SERVER.test(server)) return [];
    return [
      { field, reason: `"${server}" is not the address of a NATS server`, remedy: 'Write it like "nats://nats1:4222"' },
    ];
  });

/** Users who name a CA expect encryption, but the addresses decide about that. */
const caIssues = ({ servers, ca }: EventBus): Issue[] => {
  if (ca === "" || servers.some((server) => server.startsWith("tls:"))) return [];
  return [
    {
      field: "eventBus.ca",
      reason: 'a CA has no effect with "nats://"',
      remedy: 'Write the addresses with "tls://", or remove the CA with --event-bus-ca ""',
    },
  ];
};

export const eventBusIssues = (bus: EventBus | undefined): Issue[] =>
  bus === undefined ? [] : [...serverIssues(bus.servers), ...caIssues(bus)];
