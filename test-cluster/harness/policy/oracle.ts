// What policies allow, decided from the text of stack files. It shares no code with the product.

export type Rule = { readonly from?: string; readonly to?: string; readonly ports?: readonly (string | number)[] };
export type Policy = {
  readonly allow_from?: readonly Rule[];
  readonly allow_to?: readonly Rule[];
  readonly mode?: "audit";
};

export type End = {
  /** Every peer that means this end, spelled out. */
  readonly peers: readonly string[];
  readonly policy: Policy;
  readonly isOnDenyingNetwork: boolean;
};

const hasPort = (written: string | number, protocol: string, port: number): boolean => {
  if (written === "icmp") return protocol === "icmp";
  const [range = "", named = "tcp"] = String(written).split("/");
  const [first = 0, last = first] = range.split("-").map(Number);
  return protocol === named && first <= port && port <= last;
};

export const isAllowed = (client: End, server: End, protocol: string, port: number): boolean => {
  const consents = (own: End, rules: readonly Rule[] | undefined, other: End): boolean =>
    rules === undefined ||
    own.policy.mode === "audit" ||
    rules.some(
      ({ from, to, ports }) =>
        other.peers.includes((from ?? to)!) &&
        (ports === undefined || ports.some((one) => hasPort(one, protocol, port))),
    );
  const incoming = server.policy.allow_from ?? (server.isOnDenyingNetwork ? [] : undefined);
  return consents(client, client.policy.allow_to, server) && consents(server, incoming, client);
};
