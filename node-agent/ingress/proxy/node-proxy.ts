// Runs the proxy of this node while the cluster has routes, and keeps it up to date with the node view.

import { existsSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { createSupervisor, type Supervised } from "#base/supervisor.ts";
import { emptyView, type View } from "#node-agent/cluster/session/view.ts";
import { type Alias, proxyChanges, proxySettings } from "#node-agent/ingress/proxy/changes.ts";
import type {
  CountedAttempts,
  ProxyChanges,
  ProxyOptions,
  ProxySettings,
  RunningProxy,
  ServiceCounters,
  WaitingRequests,
} from "#node-agent/ingress/proxy/haproxy/types.ts";
import type { RequestLog } from "#node-agent/ingress/proxy/requests/request-log.ts";
import { type ProxyProcess, proxyEndpointOf } from "#node-agent/network/desired/proxy-attachment.ts";
import type { FailingRequests } from "#proto/gen/control.ts";
import type { Endpoint } from "#proto/gen/dispatcher.ts";
import type { ProxyStatus } from "#proto/gen/types.ts";
import { noSides } from "#proto/model/canary.ts";
import { PROXY_PORTS } from "#proto/model/route.ts";

export type ProxyDriver = {
  openProxy(options: ProxyOptions, all: ProxyChanges): Promise<RunningProxy>;
  stopProxy(folder: string): Promise<void>;
};

export type NodeProxyOptions = {
  /** On a tmpfs. It exists as long as a proxy may run. */
  readonly folder: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly loadDriver: () => Promise<ProxyDriver>;
  /** Connects the proxy to the ingress network. Resolves with the path of its namespace. */
  readonly attach: () => Promise<string>;
  /** Only after `attach`. */
  readonly aliases: () => readonly Alias[];
  readonly requests?: Pick<RequestLog, "add" | "addDropped" | "update" | "unsampled" | "onFollowers">;
  /** Called when the result of `process` has changed. */
  readonly onProcess: () => void;
  /** Called when the result of `status` has changed. */
  readonly onStatus: () => void;
};

const HTTP_PORT = 80;
const NO_ADDRESS = "the proxy has no address on the ingress network. Check that this network has free addresses";
/** The leader assigns the address right after the first route, or after the node has joined. */
const ADDRESS_PATIENCE_MS = 5_000;
const NO_PROCESS: ProxyProcess = { pid: 0, ports: [] };

export class NodeProxy {
  readonly #options: NodeProxyOptions;
  readonly #driverFolder: string;
  /** This file tells the next agent that the proxy has certificates, which the saved view lacks. */
  readonly #keysMark: string;
  #view = emptyView;
  /** Undefined: no proxy should run. */
  #endpoint: Endpoint | undefined;
  /** The last view that the proxy has. */
  #applied: View | undefined;
  #aliases: readonly Alias[] = [];
  #isShuttingDown = false;
  #cancelNoAddress: (() => void) | undefined;
  #supervised: Supervised | undefined;
  #running: RunningProxy | undefined;
  #removal: Promise<void> = Promise.resolve();
  #mayExist: boolean;
  #hasKeys: boolean;
  /** It could not be started, or has ended. */
  #isDown = false;
  #process: ProxyProcess;
  #status: ProxyStatus | undefined;
  #acknowledge: (() => void) | undefined;
  #wake = (): void => {};

  constructor(options: NodeProxyOptions) {
    this.#options = options;
    this.#driverFolder = join(options.folder, "haproxy");
    this.#keysMark = join(options.folder, "has-keys");
    this.#mayExist = existsSync(options.folder);
    this.#hasKeys = existsSync(this.#keysMark);
    // The proxy of the previous agent keeps its ports while it is adopted.
    this.#process = this.#mayExist ? this.#serving(0) : NO_PROCESS;
    if (options.requests) options.requests.onFollowers = () => this.#wake();
  }

  isWanted(): boolean {
    return this.#endpoint !== undefined;
  }

  process(): ProxyProcess {
    return this.#process;
  }

  /** Undefined without routes, and until the first start has succeeded or failed. */
  status(): ProxyStatus | undefined {
    return this.#status;
  }

  async counters(): Promise<ServiceCounters[]> {
    return this.#running?.counters() ?? [];
  }

  /** As in `RunningProxy`. It goes on when the proxy is opened again. */
  countAttempts(serviceId: string): () => Promise<CountedAttempts> {
    let counted: RunningProxy | undefined;
    let take: (() => Promise<CountedAttempts>) | undefined;
    return async () => {
      if (counted !== this.#running) [counted, take] = [this.#running, this.#running?.countAttempts(serviceId)];
      return take?.() ?? { requests: noSides(), previewConnections: 0 };
    };
  }

  async waitingRequests(serviceId: string): Promise<WaitingRequests> {
    return this.#running?.waitingRequests(serviceId) ?? new Map();
  }

  async failingRequests(): Promise<FailingRequests[]> {
    return this.#running?.failingRequests() ?? [];
  }

  update(view: View, nodeId: string): void {
    this.#view = view;
    this.#options.requests?.update(view);
    this.#endpoint = proxyEndpointOf(view, nodeId);
    const { clock, logger } = this.#options;
    this.#awaitAddress(this.#endpoint === undefined && view.routes.size > 0);
    if (this.#endpoint === undefined) {
      this.#end().catch((error) => logger.error("failed to stop the proxy", { error }));
      if (view.routes.size === 0 || this.#status?.error !== NO_ADDRESS) this.#setStatus(undefined);
      return;
    }
    if (this.#status?.error === NO_ADDRESS) this.#setStatus(undefined);
    this.#mayExist = true;
    // The agent's own supervisor would keep new tasks off a node whose proxy fails.
    this.#supervised ??= createSupervisor({ clock, logger, onChange() {} }).keep("proxy", (signal) =>
      this.#run(signal),
    );
    this.#wake();
  }

  /** Calls `acknowledge` when the proxy has all views until now, or is down. A later call may replace it. */
  whenApplied(acknowledge: () => void): void {
    this.#acknowledge = acknowledge;
    if (this.#endpoint === undefined || this.#isDown || this.#applied === this.#view) this.#release();
  }

  /** Lets the checks of load balancers fail. The proxy keeps serving. */
  beginShutdown(): void {
    this.#isShuttingDown = true;
    this.#wake();
  }

  /** Ends the proxy, and deletes its keys. */
  remove(): Promise<void> {
    this.#options.requests?.update(emptyView);
    this.#awaitAddress(false);
    this.#endpoint = undefined;
    this.#setStatus(undefined);
    return this.#end();
  }

  /** The proxy keeps serving. */
  async stop(): Promise<void> {
    this.#awaitAddress(false);
    await this.#supervised?.stop();
    await this.#removal;
  }

  #awaitAddress(isMissing: boolean): void {
    const report = (): void => this.#setStatus({ error: NO_ADDRESS, routeErrors: {} });
    if (isMissing) this.#cancelNoAddress ??= this.#options.clock.after(ADDRESS_PATIENCE_MS, report);
    else {
      this.#cancelNoAddress?.();
      this.#cancelNoAddress = undefined;
    }
  }

  #settings(view: View): ProxySettings {
    const isLeaving = this.#isShuttingDown || this.#endpoint?.drained === true;
    return { ...proxySettings(view, this.#aliases, isLeaving), unsampled: this.#options.requests?.unsampled() };
  }

  #end(): Promise<void> {
    if (!this.#mayExist) return this.#removal;
    const { folder, loadDriver } = this.#options;
    const removal = Promise.all([this.#removal, this.#supervised?.stop()]).then(async () => {
      await (await loadDriver()).stopProxy(this.#driverFolder);
      rmSync(folder, { recursive: true, force: true });
    });
    // After a failure, the next view tries again.
    this.#removal = removal.catch(() => void (this.#mayExist = true));
    this.#supervised = this.#applied = undefined;
    this.#mayExist = this.#hasKeys = false;
    this.#setProcess(NO_PROCESS);
    return removal;
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { folder, logger, loadDriver, attach, requests } = this.#options;
    await this.#removal;
    try {
      const [{ openProxy }, namespace] = await Promise.all([loadDriver(), attach()]);
      if (signal.aborted) return;
      mkdirSync(folder, { recursive: true, mode: 0o700 });
      const view = this.#view;
      this.#aliases = this.#options.aliases();
      const settings = this.#settings(view);
      const all = { ...proxyChanges(undefined, view, this.#endpoint!.networkId, this.#aliases), settings };
      this.#running = await openProxy(
        {
          namespace,
          folder: this.#driverFolder,
          logger,
          onRequests: requests?.add.bind(requests),
          onDropped: (lines) => requests?.addDropped(lines),
        },
        all,
      );
      this.#isDown = false;
      await this.#follow(this.#running, view, settings, signal);
    } catch (error) {
      if (signal.aborted) return;
      // After a failed update, the process may still use removed backends. The next start corrects that.
      if (this.#running === undefined) this.#isDown = true;
      this.#setProcess(NO_PROCESS);
      this.#setStatus({ error: TswarmError.from(error).message, routeErrors: {} });
      if (this.#isDown) this.#release();
      throw error;
    } finally {
      this.#running?.close();
      this.#running = this.#applied = undefined;
    }
  }

  /** Views that arrive during an update are combined in the next one. */
  async #follow(running: RunningProxy, first: View, firstSettings: ProxySettings, signal: AbortSignal): Promise<void> {
    let settings = firstSettings;
    let ended: Error | undefined;
    void running.ended.then((reason) => {
      ended = reason;
      this.#wake();
    });
    signal.addEventListener("abort", () => this.#wake());
    this.#applied = first;
    let hasChanged = true;
    while (!signal.aborted) {
      if (ended !== undefined) {
        this.#isDown = true;
        throw ended;
      }
      if (hasChanged) this.#report(running, this.#applied);
      hasChanged = false;
      const view = this.#view;
      const hasSameSettings = isDeepStrictEqual(settings, this.#settings(view));
      if (view === this.#applied && hasSameSettings) {
        const woken = new Promise<void>((resolve) => (this.#wake = resolve));
        this.#release();
        await woken;
        continue;
      }
      const included = this.#acknowledge;
      const changes = proxyChanges(this.#applied, view, this.#endpoint!.networkId, this.#aliases);
      settings = this.#settings(view);
      hasChanged = changes !== undefined || !hasSameSettings;
      if (hasChanged) await running.update(hasSameSettings ? changes! : { ...changes, settings });
      this.#applied = view;
      if (included === this.#acknowledge) this.#release();
      else if (!signal.aborted) included?.();
    }
  }

  #report(running: RunningProxy, applied: View): void {
    if (!this.#hasKeys && !applied.isSaved) {
      writeFileSync(this.#keysMark, "");
      this.#hasKeys = true;
    }
    this.#setProcess(this.#serving(running.pid()));
    this.#setStatus({ error: "", routeErrors: running.routeErrors() });
  }

  #serving(pid: number): ProxyProcess {
    return { pid, ports: this.#hasKeys ? PROXY_PORTS : [HTTP_PORT] };
  }

  #release(): void {
    const acknowledge = this.#acknowledge;
    this.#acknowledge = undefined;
    acknowledge?.();
  }

  #setProcess(process: ProxyProcess): void {
    if (isDeepStrictEqual(process, this.#process)) return;
    this.#process = process;
    this.#options.onProcess();
  }

  #setStatus(status: ProxyStatus | undefined): void {
    if (isDeepStrictEqual(status, this.#status)) return;
    this.#status = status;
    this.#options.onStatus();
  }
}
