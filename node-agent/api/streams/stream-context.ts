import type { Logger } from "#base/log.ts";
import type { Queue } from "#base/queue.ts";
import type { Tracer } from "#node-agent/api/streams/tracer.ts";
import type { Runtime } from "#node-agent/containers/runtime/runtime.ts";
import type { HostProxy } from "#node-agent/ingress/proxy/proxy-on-host.ts";
import type { VpnClients } from "#node-agent/ingress/vpn/clients.ts";
import type { FaultInjector } from "#node-agent/network/faults/injector.ts";
import type { FlowMeter } from "#node-agent/network/flows/flow-meter.ts";
import type { Doctor } from "#node-agent/network/reconciler/doctor.ts";
import type { Tunnels } from "#node-agent/network/tunnels/tunnels.ts";
import type { VolumeReports } from "#node-agent/reports/description/volume-reports.ts";
import type { DiskOptions } from "#node-agent/reports/usage/disk.ts";
import type { LoadSources } from "#node-agent/reports/usage/load.ts";
import type { Meter } from "#node-agent/reports/usage/meter.ts";
import type { Registry } from "#node-agent/storage/images/registry.ts";
import type { TagReports } from "#node-agent/storage/images/reports/tag-reports.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import type { ImageSupply } from "#node-agent/storage/images/supply.ts";
import type { Volumes } from "#node-agent/storage/volumes/volumes.ts";
import type { TaskRunner } from "#node-agent/tasks/reconcile/task-runner.ts";
import type { ProbeRequest } from "#proto/gen/control.ts";
import type { AgentFrame } from "#proto/gen/dispatcher.ts";

export type Prober = {
  /** Sends a result for each probe. With `hold`, ends only when `signal` is aborted. */
  serve(request: ProbeRequest, out: Queue<AgentFrame>, signal: AbortSignal): Promise<void>;
};

/**
 * The limit for buffered data in each direction (backpressure). When this much waits for the network, the agent stops
 * reading the log or the program's output. When this much waits for the program, the agent stops reading from the
 * network.
 */
export const MAX_WAITING_BYTES = 512 << 10;

/** The parts of the agent that streams use. */
export type StreamContext = {
  /** The id changes when the node enters or leaves a cluster. */
  readonly nodeId: () => string;
  readonly logger: Logger;
  readonly tasks: TaskRunner;
  readonly runtime: Runtime;
  readonly volumes: Pick<
    Volumes,
    "list" | "create" | "fill" | "remove" | "forget" | "moves" | "save" | "openMoment" | "restore"
  >;
  readonly images: Pick<ImageStore, "save" | "inspect" | "receive" | "resolve">;
  readonly tags: Pick<TagReports, "named" | "recorded">;
  readonly supplyImage: ImageSupply;
  readonly registry: Pick<Registry, "describe">;
  readonly vpn?: Pick<VpnClients, "get" | "watch">;
  readonly tunnels: Pick<Tunnels, "measure">;
  readonly doctor: Pick<Doctor, "examine" | "follow">;
  readonly faults: Pick<FaultInjector, "confirm">;
  readonly prober: Prober;
  readonly tracer: Tracer;
  readonly meter: Meter;
  readonly flowMeter: FlowMeter;
  readonly load: LoadSources;
  readonly requests: HostProxy["requests"];
  readonly disk: DiskOptions;
  /** Sends the node's description again. Resolves when the managers have it. */
  readonly describe: () => Promise<void>;
  readonly volumeReports: Pick<VolumeReports, "recorded" | "confirmed">;
};
