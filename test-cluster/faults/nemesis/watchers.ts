// Watches all networks through each node and checks the streams: changes must arrive in order, follow on each other,
// and be complete.
import { TswarmError } from "#base/errors.ts";
import { ControlDefinition, type WatchResponse } from "#proto/gen/control.ts";
import type { Network } from "#proto/gen/types.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import type { Written } from "#test-cluster/faults/nemesis/workload.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

/** One watch stream, from its first message to its end. */
type Stream = {
  readonly node: string;
  readonly since: number;
  until: number;
  /** The changes received, as `id version` of each network. */
  readonly received: Set<string>;
};

export type Watchers = {
  readonly problems: string[];
  readonly streams: Stream[];
  stop(): Promise<void>;
  /** Acknowledged writes that are missing in a stream that was open at the time. */
  missed(written: readonly Written[]): string[];
};

const networkOf = (object: WatchResponse["events"][number]["object"]): Network | undefined =>
  object?.object?.$case === "network" ? object.object.value : undefined;

export const startWatchers = (cluster: TestCluster): Watchers => {
  const wrong: string[] = [];
  const streams: Stream[] = [];
  const abort = new AbortController();

  const follow = async (node: string, responses: AsyncIterable<WatchResponse>): Promise<void> => {
    let stream: Stream | undefined;
    const versions = new Map<string, number>();
    for await (const { version, events } of responses) {
      if (stream === undefined) {
        stream = { node, since: version, until: version, received: new Set() };
        streams.push(stream);
        continue;
      }
      if (version <= stream.until) wrong.push(`${node}: version ${version} came after ${stream.until}`);
      stream.until = version;
      for (const event of events) {
        const network = networkOf(event.object);
        if (network === undefined) continue;
        const before = networkOf(event.previous)?.meta?.version ?? 0;
        const known = versions.get(network.id);
        if (known !== undefined && known !== before)
          wrong.push(
            `${node}: network ${network.id} went from ${before} to ${version}, but the last version received was ${known}`,
          );
        if (network.meta!.version !== version)
          wrong.push(
            `${node}: network ${network.id} of version ${network.meta!.version} was sent as version ${version}`,
          );
        versions.set(network.id, network.meta!.version);
        stream.received.add(`${network.id} ${network.meta!.version}`);
      }
    }
  };

  const watch = async (node: string, socket: string): Promise<void> => {
    const channel = openChannel(`unix:${socket}`);
    const client = createClient(ControlDefinition, channel);
    while (!abort.signal.aborted) {
      const selectors = [{ table: "network", id: "", serviceId: "", nodeId: "" }];
      await follow(node, client.watch({ selectors }, { signal: abort.signal })).catch((error) => {
        const { code, message } = TswarmError.from(error);
        if (["internal", "invalid"].includes(code) && !/connection|RST_STREAM/i.test(message))
          wrong.push(`${node}: the watch ended with ${code}: ${message}`);
      });
      await sleep(100);
    }
    channel.close();
  };

  const all = cluster.layout.nodes.map((node) => watch(node.name, node.socket));
  return {
    problems: wrong,
    streams,
    async stop() {
      abort.abort();
      await Promise.all(all);
    },
    missed: (written) =>
      streams.flatMap((stream) =>
        written
          .filter(
            (w) => w.version > stream.since && w.version < stream.until && !stream.received.has(`${w.id} ${w.version}`),
          )
          .map(
            (w) =>
              `${stream.node}: version ${w.version} of network ${w.id} is missing between ${stream.since} and ${stream.until}`,
          ),
      ),
  };
};
