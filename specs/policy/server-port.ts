import type { PolicyRule } from "#proto/gen/policy.ts";

/** A port of a server's container. */
export type ServerPort = {
  /** As in `PolicyPorts`, or another name. */
  readonly protocol: string;
  readonly port: number;
};

export const hasPort = ({ ports }: PolicyRule, { protocol, port }: ServerPort): boolean =>
  ports.length === 0 ||
  ports.some((one) => one.protocol === protocol && (protocol === "icmp" || (one.first <= port && port <= one.last)));
