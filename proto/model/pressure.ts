// The resources of a node that can be overloaded, and what users read about it.

/** What is wrong, and what to do about a container that causes it. */
const OVERLOADS = {
  cpu: ["Processes wait for the CPUs nearly all the time", "Limit it with --limit-cpu or --cpus"],
  memory: ["Processes wait for memory, and little is left", "Limit it with --limit-memory or --memory"],
  disk: [
    "Processes wait for a disk more than half of the time",
    "Move it to another node, or limit it with --device-write-bps",
  ],
  logs: ["Containers write more than 5 MB of logs a second", "Let it log less"],
  connections: [
    "The table of tracked connections is nearly full, and new connections fail when it is",
    "Let it reuse connections, or raise the limit",
  ],
} as const;

export type PressureResource = keyof typeof OVERLOADS;

type Described = { readonly resource: string; readonly consumer: string; readonly isContainer: boolean };

/** Such as "Containers write more than 5 MB of logs a second. The largest consumer is web.1. Let it log less". */
export const pressureText = ({ resource, consumer, isContainer }: Described): string => {
  const [overload, remedy] = Object.hasOwn(OVERLOADS, resource)
    ? OVERLOADS[resource as PressureResource]
    : [`The resource ${resource} is overloaded`];
  return [overload, consumer && `The largest consumer is ${consumer}`, isContainer && remedy]
    .filter(Boolean)
    .join(". ");
};
