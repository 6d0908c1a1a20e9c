// The resources of a node that can be overloaded, and what users read about it.
import type { Pressure } from "#proto/gen/types.ts";

const OVERLOADS = {
  cpu: "Processes wait for the CPUs nearly all the time",
  memory: "Processes wait for memory, and little is left",
  disk: "Processes wait for a disk more than half of the time",
  logs: "Containers write more than 5 MB of logs a second",
  connections: "The table of tracked connections is nearly full, and new connections fail when it is",
} as const;

export type PressureResource = keyof typeof OVERLOADS;

export const isPressureResource = (name: string): name is PressureResource => Object.hasOwn(OVERLOADS, name);

/** Such as "Processes wait for the CPUs nearly all the time. The largest consumer is web.1". */
export const pressureText = ({ resource, consumer }: Pick<Pressure, "resource" | "consumer">): string => {
  const overload = isPressureResource(resource) ? OVERLOADS[resource] : `The resource ${resource} is overloaded`;
  return consumer === "" ? overload : `${overload}. The largest consumer is ${consumer}`;
};
