// Serves the stream `Trace`: finds the namespaces of the requested tasks, and traces packets in them.
import { randomBytes } from "node:crypto";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { DEAD_END, unlessMissing } from "#base/node/files.ts";
import type { Queue } from "#base/queue.ts";
import { NETLINK_NETFILTER, NetlinkSocket } from "#net/kernel/netlink-socket.ts";
import { netnsExists } from "#net/kernel/netns.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { overlayOptions } from "#net/model/driver-options.ts";
import { CIPHERS, natPort } from "#net/model/encryption.ts";
import { containerNs, OVERLAY_VXLAN, overlayNs } from "#net/model/ifname.ts";
import { OUTSIDE_TABLE_PREFIX } from "#net/model/outside-table.ts";
import type { TraceTarget } from "#net/trace/namespace.ts";
import { removeHostTables, removeTables } from "#net/trace/rulesets.ts";
import type { Selection } from "#net/trace/selection.ts";
import { TABLE_PREFIX, TRACE_FAMILIES } from "#net/trace/tables.ts";
import { runTrace } from "#net/trace/trace.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { AgentFrame, ClientFrame } from "#proto/gen/dispatcher.ts";
import { type AgentTraceRequest, TraceOutput, TraceStart } from "#proto/gen/trace.ts";
import type { Network, Task } from "#proto/gen/types.ts";
import { isProxyId } from "#proto/model/route.ts";
import { namespaceOwner } from "#proto/model/shared-namespaces.ts";
import { TRACE_LIMITS } from "#proto/model/trace-limits.ts";

export type Tracer = {
  /** Ends at the first frame of `input`, or at its end. */
  serve(request: AgentTraceRequest, out: Queue<AgentFrame>, input: AsyncIterable<ClientFrame>): Promise<void>;
};

type Objects = Pick<View, "tasks" | "networks">;

export type TracerOptions = {
  readonly runDir: string;
  readonly view: () => Objects;
  readonly logger: Pick<Logger, "warn">;
};

/** The task whose network namespace a task uses. */
const ownerOf = ({ tasks }: Objects, id: string): Task | undefined =>
  tasks.get(namespaceOwner(tasks.get(id)?.spec?.networks[0]?.target ?? "") ?? id);

const overlaysOf = (view: Objects, { taskIds, nodeIds }: TraceStart): Network[] => {
  const attached = new Set(
    taskIds.flatMap((id) => ownerOf(view, id)?.attachments ?? []).map(({ networkId }) => networkId),
  );
  return [...view.networks.values()].filter(
    ({ id, vni, spec }) => vni !== 0 && (attached.has(id) || (spec?.ingress && nodeIds.length > 0)),
  );
};

/** Undefined unless the overlay is encrypted. */
const espPortOf = ({ spec }: Network, path: string): number | undefined => {
  const { cipher } = overlayOptions(spec?.options ?? {});
  if (cipher === undefined || !netnsExists(path)) return undefined;
  using rtnl = Rtnl.open(path);
  const port = rtnl.linkGet(OVERLAY_VXLAN)?.vxlan?.port;
  return port && natPort(port - CIPHERS[cipher].portOffset);
};

const planTrace = (
  view: Objects,
  runDir: string,
  start: TraceStart,
  firstPort: number,
): { targets: TraceTarget[]; selection: Selection } => {
  const pathOf = (name: string): string => join(runDir, "netns", name);
  const overlays = overlaysOf(view, start);
  const others = [
    ...overlays.map(({ id, vni }) => ({ place: { kind: "overlay", id }, path: pathOf(overlayNs(vni)) })),
    ...start.taskIds.map((id) => ({
      place: { kind: "task", id },
      path: pathOf(containerNs(isProxyId(id) ? id : (ownerOf(view, id)?.id ?? ""))),
    })),
  ];
  const espPort = overlays.map((network) => espPortOf(network, pathOf(overlayNs(network.vni)))).find(Boolean);
  return {
    targets: [{ place: { kind: "host", id: "" }, path: null }, ...others.filter(({ path }) => netnsExists(path))],
    selection: {
      ports: [firstPort, firstPort + start.flows - 1],
      watch: start.watch,
      espPort,
    },
  };
};

/** While a trace runs, a file with the name of its tables lists their namespaces. An empty line stands for the host's. */
const removeLeftovers = async (folder: string, table: string): Promise<void> => {
  for (const path of readFileSync(join(folder, table), "utf8").split("\n"))
    if (path === "" || netnsExists(path))
      await removeTables(NetlinkSocket.open(path || null, NETLINK_NETFILTER), table, TRACE_FAMILIES);
  rmSync(join(folder, table));
};

/** Also removes the tables that the previous agent has left of traces, and of probes from outside. */
export const createTracer = ({ runDir, view, logger }: TracerOptions): Tracer => {
  const folder = join(runDir, "traces");
  const running = new Set<string>();
  const files = unlessMissing(() => readdirSync(folder), DEAD_END) ?? [];
  for (const table of files.filter((name) => name.startsWith(TABLE_PREFIX)))
    removeLeftovers(folder, table).catch((error) => logger.warn("failed to remove a trace", { table, error }));
  removeHostTables(OUTSIDE_TABLE_PREFIX).catch((error) =>
    logger.warn("failed to remove the table of a probe", { error }),
  );
  return {
    async serve({ start = TraceStart.create(), firstPort }, out, input) {
      if (running.size >= TRACE_LIMITS.concurrent)
        throw new TswarmError(
          "exhausted",
          `the node already runs ${running.size} traces. Try again when one has ended.`,
        );
      const plan = planTrace(view(), runDir, start, firstPort);
      const table = `${TABLE_PREFIX}${randomBytes(4).toString("hex")}`;
      const timeoutMs = Math.min(start.timeoutMs || TRACE_LIMITS.defaultMs, TRACE_LIMITS.longestMs);
      const finish = new AbortController();
      const stop = (): void => finish.abort();
      input[Symbol.asyncIterator]().next().then(stop, stop);
      const send = (output: Partial<TraceOutput>): void => {
        // The client may start its next trace while the kernel still removes this one.
        if (output.end) running.delete(table);
        out.push({ frame: { $case: "trace", value: { ...TraceOutput.create(), ...output } } });
      };
      running.add(table);
      try {
        mkdirSync(folder, { recursive: true });
        writeFileSync(join(folder, table), plan.targets.map(({ path }) => path ?? "").join("\n"));
        await runTrace({ ...plan, table, timeoutMs }, send, finish.signal);
        rmSync(join(folder, table), { force: true });
      } catch (error) {
        logger.warn("trace failed", { table, error });
        throw error;
      } finally {
        running.delete(table);
      }
    },
  };
};
