// A leader, its own pebble, and web servers in place of nodes. All are on loopback addresses.
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "#base/testing/free-port.ts";
import type { Challenge } from "#proto/gen/certificate.ts";
import { startLeader, type TestLeader } from "./leader.ts";
import { type Pebble, type PebbleOptions, startPebble } from "./pebble.ts";

/** `slow` gets challenges later than `node`. `closed` is a node without a server, `stranger` a server that is no node. */
export const ADDRESSES = {
  node: "127.0.0.1",
  slow: "127.0.0.2",
  closed: "127.0.0.3",
  stranger: "127.0.0.4",
  unused: "127.0.0.5",
} as const;

export type Site = {
  readonly leader: TestLeader;
  readonly pebble: Pebble;
  /** In place of port 80. */
  readonly port: number;
  /** Gives a node the challenges of the state. */
  caughtUp(nodeId: string): Promise<boolean>;
  /** Sets the address that the authority gets for a host, and those that the leader gets. */
  point(host: string, address: string, forLeader?: readonly string[]): Promise<unknown>;
  stop(): Promise<void>;
};

export const startSite = async (options: Partial<PebbleOptions> = {}): Promise<Site> => {
  const port = await freePort();
  const names = new Map<string, readonly string[]>();
  const applied = new Map<string, readonly Challenge[]>();
  const caughtUp = async (nodeId: string): Promise<boolean> => {
    if (nodeId === "n2") await sleep(200);
    const challenges = [...leader.state.all("certificate")].flatMap(({ order }) => order?.challenges ?? []);
    applied.set(leader.state.get("node", nodeId)!.status!.addr, challenges);
    return true;
  };
  const servers = [ADDRESSES.node, ADDRESSES.slow, ADDRESSES.stranger].map((address) =>
    createServer(({ url }, answer) => {
      const challenge = applied.get(address)?.find(({ token }) => url === `/.well-known/acme-challenge/${token}`);
      answer.writeHead(challenge ? 200 : 404).end(challenge?.keyAuthorization);
    }).listen(port, address),
  );
  await Promise.all(servers.map((server) => once(server, "listening")));
  const pebble = await startPebble({ address: ADDRESSES.node, httpPort: port, longestDelaySeconds: 1, ...options });
  const reach = { port, resolve: async (host: string) => names.get(host) ?? [ADDRESSES.node] };
  const leader: TestLeader = await startLeader({ dispatcher: { caughtUp }, reach });
  await leader.configure(pebble.acme);
  return {
    leader,
    pebble,
    port,
    caughtUp,
    point(host, address, forLeader = [address]) {
      names.set(host, forLeader);
      return pebble.point(host, address);
    },
    async stop() {
      leader.stop();
      for (const server of servers) server.close().closeAllConnections();
      await pebble.remove();
    },
  };
};
