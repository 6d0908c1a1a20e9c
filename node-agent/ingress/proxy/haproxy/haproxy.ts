// Runs HAProxy for the routes of a node. Changes go through its runtime API. The process is replaced only when it has no spare
// pool left, when it needs other rules, or after an upgrade. See docs/design/https.md.

import { existsSync, rmSync, statSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { TswarmError } from "#base/errors.ts";
import { Mutex } from "#base/flow-control/mutex.ts";
import { whyTooOld } from "#base/linux/installed-programs.ts";
import { type ProcessWatch, watchProcess } from "#base/linux/pidfd.ts";
import { readTextIfExists } from "#base/node/files.ts";
import type { FailingRequests } from "#proto/gen/control.ts";
import { routeKey } from "#proto/model/route.ts";
import { APR1_FILE, APR1_SCRIPT, type UserLists } from "./basic-auth.ts";
import { Certificates } from "./certificates.ts";
import { commonConfig, type Features, NO_FEATURES, poolConfig } from "./config.ts";
import { Attempts, Counters, readWaiting } from "./counters.ts";
import { Desired, type Pool } from "./desired.ts";
import { digest, poolsIn } from "./entries.ts";
import { RequestWatch } from "./failing-requests.ts";
import { createFolder, type Folder, findHaproxy, writeShared } from "./folder.ts";
import { HOLD_FILE, HOLD_SCRIPT } from "./hold.ts";
import { emptyMaps, mapText, readMap, takeMapChanges, updateMaps } from "./maps.ts";
import { followOutput, type Output } from "./output.ts";
import {
  CONFIG_FILE,
  findProcesses,
  keepKeysFromCoreDumps,
  kill,
  type ProxyProcess,
  replacedFileOf,
  retire,
  startProcess,
} from "./processes.ts";
import { readRequests } from "./request-lines.ts";
import { openRequestPipe, type RequestPipe, watchDroppedLines } from "./request-pipe.ts";
import { type Ask, askAt } from "./runtime-api.ts";
import { Servers } from "./servers.ts";
import { MAPS, mapFile } from "./syntax.ts";
import type {
  CountedAttempts,
  ProxyChanges,
  ProxyOptions,
  RunningProxy,
  ServiceCounters,
  WaitingRequests,
} from "./types.ts";
import { UNANSWERED_FILE, UNANSWERED_SCRIPT } from "./unanswered.ts";

const USERS_FILE = "users.json";
const MIN_POOLS = 64;
/** Each server needs memory for each thread. */
const MAX_THREADS = 16;
/** HAProxy does not report when a disabled server has become unused. */
const DELETE_DELAY_MS = 30_000;
const SAMPLE_MS = 10_000;
/** The answers of new tasks only count from the next reading on, so it follows a change soon. */
const SAMPLE_SOON_MS = 1_000;
const SAMPLE_PATIENCE_MS = 500;
/** The kernel does not announce that a file which a process has mapped was replaced. */
const RENEWAL_MS = 60_000;

class Haproxy implements RunningProxy {
  readonly #end = Promise.withResolvers<Error>();
  readonly ended = this.#end.promise;
  readonly #ask: Ask = async (command) => {
    this.#checkOpen();
    return askAt(this.#folder.path, this.#process!, command);
  };
  readonly #host = { threads: Math.min(availableParallelism(), MAX_THREADS), ipv6: existsSync("/proc/net/if_inet6") };
  readonly #version = digest(
    `${statSync(findHaproxy()).mtimeMs} ${APR1_SCRIPT} ${UNANSWERED_SCRIPT} ${HOLD_SCRIPT} ${this.#configFor(NO_FEATURES, 1)}`,
  );
  readonly #options: ProxyOptions;
  readonly #folder: Folder;
  readonly #output: Output;
  readonly #requestLog: RequestPipe;
  readonly #warnOfDroppedLines: () => Promise<void>;
  readonly #certificates: Certificates;
  readonly #servers = new Servers(this.#ask);
  readonly #maps = emptyMaps();
  readonly #requests = new RequestWatch();
  readonly #mutex = new Mutex();
  readonly #sampling = setInterval(() => this.#sample(), SAMPLE_MS).unref();
  readonly #renewing = setInterval(() => this.renew().catch(this.#end.resolve), RENEWAL_MS).unref();
  #earlySample: NodeJS.Timeout | undefined;
  #reading: Promise<void> | undefined;
  #counters = new Counters(this.#ask);
  #desired = new Desired();
  /** The last features, and the digest of their configuration. */
  #variant = { key: "", digest: "" };
  #process: ProxyProcess | undefined;
  #watch: ProcessWatch | undefined;
  #deletion: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(options: ProxyOptions) {
    this.#options = options;
    this.#folder = createFolder(options.folder);
    this.#certificates = new Certificates(this.#ask, this.#folder);
    this.#output = followOutput(options.folder, options.logger);
    this.#warnOfDroppedLines = watchDroppedLines(this.#ask, options);
    const directory = {
      routeFor: (host: string, path: string) => this.#desired.routeFor(host, path),
      taskOf: (server: string) => this.#servers.tasks.get(server),
    };
    this.#requestLog = openRequestPipe(options.folder, (lines) => options.onRequests?.(readRequests(lines, directory)));
  }

  async adopt(): Promise<void> {
    const { logger } = this.#options;
    const namespace = statSync(this.#options.namespace).ino;
    for (const process of findProcesses(this.#folder.path)) {
      if (process.namespace !== namespace) {
        logger.warn("proxy is in a former network namespace, killing it", { pid: process.pid });
        await kill(process);
      } else if (this.#process === undefined && (await this.#isServing(process))) this.#follow(process);
      else {
        logger.info("proxy is not adopted, and ends with its last connection", { pid: process.pid });
        retire(process);
      }
    }
    if (this.#process === undefined) return;
    const isCurrent = this.#process.version === this.#version;
    for (const map of MAPS) if (isCurrent || map === "challenges") this.#maps[map] = await readMap(this.#ask, map);
    this.#desired = new Desired(poolsIn(this.#maps.routes.values()));
    for (const map of MAPS) for (const key of this.#maps[map].keys()) this.#desired.changed.keys[map].add(key);
    if (!isCurrent) return;
    await this.#read();
    // Another service may get a pool that an interrupted change has left with servers.
    const used = new Set(poolsIn(this.#maps.routes.values()).values());
    for (const pool of this.#desired.changed.pools)
      if (!used.has(pool)) await this.#servers.disableOthers(pool, undefined);
    await this.#counters.reset();
    logger.info("proxy adopted", { pid: this.pid() });
  }

  update(changes: ProxyChanges): Promise<void> {
    return this.#mutex.run(async () => {
      this.#desired.change(changes);
      const features = this.#features();
      const { version, variant, capacity = 0 } = this.#process ?? {};
      if (variant !== this.#variantOf(features) || version !== this.#version || this.#desired.poolCount > capacity)
        await this.#replace(features);
      await this.#apply();
      this.#requestLog.read();
      this.#deleteServersLater();
      this.#earlySample ??= setTimeout(() => {
        this.#earlySample = undefined;
        void this.#sample();
      }, SAMPLE_SOON_MS).unref();
    });
  }

  /** Replaces the process after an update of HAProxy or of a library, such as OpenSSL. */
  renew(): Promise<void> {
    return this.#mutex.run(async () => {
      const [former, { logger }] = [this.#process, this.#options];
      const file = former && this.#variant.key !== "" && replacedFileOf(former);
      if (!file) return;
      logger.info("proxy runs an outdated file, replacing it", { file });
      try {
        await this.#replace(this.#features());
      } catch (error) {
        if (this.#process !== former) throw error;
        // The update may still be in progress.
        logger.warn("failed to replace the proxy, retrying", { file, error });
      }
      await this.#apply();
    });
  }

  routeErrors(): Record<string, string> {
    const ofCertificates = [...this.#certificates.errors].flatMap(([host, error]) =>
      this.#desired.httpsRoutes(host).map((route) => [routeKey(route), error]),
    );
    return Object.fromEntries([...ofCertificates, ...this.#desired.problems()]);
  }

  counters(): Promise<ServiceCounters[]> {
    return this.#mutex.run(() => this.#counters.byService(this.#desired.pools));
  }

  countAttempts(serviceId: string): () => Promise<CountedAttempts> {
    const attempts = new Attempts(this.#ask);
    return () => this.#mutex.run(() => attempts.take(this.#poolsOf(serviceId)));
  }

  waitingRequests(serviceId: string): Promise<WaitingRequests> {
    return this.#mutex.run(() => readWaiting(this.#ask, this.#poolsOf(serviceId)));
  }

  #poolsOf(serviceId: string): Iterable<[number, Pool]> {
    return this.#desired.pools.entries().filter(([, pool]) => pool.serviceId === serviceId);
  }

  async failingRequests(): Promise<FailingRequests[]> {
    await Promise.race([this.#sample(), sleep(SAMPLE_PATIENCE_MS)]);
    return this.#requests.failing();
  }

  pid(): number {
    return this.#process!.pid;
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#deletion);
    clearInterval(this.#sampling);
    clearInterval(this.#renewing);
    clearTimeout(this.#earlySample);
    this.#watch?.close();
    this.#output.close();
    this.#requestLog.close();
  }

  #checkOpen(): void {
    if (this.#isClosed) throw new TswarmError("unavailable", "the proxy is closed");
  }

  /** The next reading includes the answers of one that has failed. */
  #sample(): Promise<void> {
    // A process that hangs must not make the queue grow.
    this.#reading ??= this.#mutex
      .run(async () => this.#requests.add(await this.#counters.answers(), this.#desired.pools, Date.now()))
      .then(this.#warnOfDroppedLines)
      .catch((error) => this.#options.logger.debug("failed to read the proxy's counters", { error }))
      .finally(() => (this.#reading = undefined));
    return this.#reading;
  }

  /** A process that hangs is killed, because it would keep the ports. */
  async #isServing(process: ProxyProcess): Promise<boolean> {
    try {
      return /^Stopping: 0$/m.test(await askAt(this.#folder.path, process, "show info"));
    } catch (error) {
      const { code = "" } = error as NodeJS.ErrnoException;
      if (["ENOENT", "ECONNREFUSED", "ECONNRESET", "EPIPE"].includes(code)) return false;
      if (!(error instanceof TswarmError)) throw error;
      this.#options.logger.error("proxy does not answer, killing it", { pid: process.pid, error });
      await kill(process);
      return false;
    }
  }

  /** @param exit only known for a child of this process */
  #follow(process: ProxyProcess, exit?: Promise<number>): void {
    this.#checkOpen();
    this.#process = process;
    this.#watch?.close();
    this.#watch = watchProcess(process.pid, async () => this.#end.resolve(this.#failure("has ended", await exit)));
  }

  #failure(what: string, code: number | undefined): Error {
    const summary = `HAProxy ${what}${code === undefined ? "" : ` with exit code ${code}`}`;
    const messages = this.#output.takeRecent();
    return new TswarmError("unavailable", messages === "" ? summary : `${summary}: ${messages}`);
  }

  async #read(): Promise<void> {
    for (const pool of await this.#servers.read()) this.#desired.changed.pools.add(pool);
    for (const host of await this.#certificates.read()) this.#desired.changed.hosts.add(host);
  }

  /** Until managers have sent the users, those of the previous agent stay. */
  #features(): Features {
    const features = this.#desired.features();
    if (this.#desired.knowsCertificates) return features;
    const userLists: UserLists = JSON.parse(readTextIfExists(join(this.#folder.path, USERS_FILE)) ?? "{}");
    return { ...features, userLists };
  }

  #configFor(features: Features, capacity: number, pools?: Desired["pools"]): string {
    const backends = [...Array(capacity).keys()].map((pool) => poolConfig(pool, features, pools?.get(pool)));
    return commonConfig({ ...this.#host, ...features }) + backends.join("");
  }

  /** A list of users never changes, so its id stands for it. */
  #variantOf(features: Features): string {
    const key = JSON.stringify({ ...features, userLists: Object.keys(features.userLists) });
    if (this.#variant.key !== key) this.#variant = { key, digest: digest(this.#configFor(features, 1)) };
    return this.#variant.digest;
  }

  /** Starts a process that has all routes. Its predecessor serves until then, and also if that fails. */
  async #replace(features: Features): Promise<void> {
    this.#checkOpen();
    const capacity = Math.max(MIN_POOLS, Math.ceil(this.#desired.poolCount * 1.5));
    writeShared(this.#folder, CONFIG_FILE, this.#configFor(features, capacity, this.#desired.pools));
    writeShared(this.#folder, USERS_FILE, JSON.stringify(features.userLists));
    writeShared(this.#folder, APR1_FILE, APR1_SCRIPT);
    writeShared(this.#folder, UNANSWERED_FILE, UNANSWERED_SCRIPT);
    writeShared(this.#folder, HOLD_FILE, HOLD_SCRIPT);
    takeMapChanges(this.#maps, this.#desired);
    for (const map of MAPS) writeShared(this.#folder, mapFile(map), mapText(this.#maps[map]));
    const saved = this.#certificates.saved();
    try {
      await this.#start(capacity, saved);
    } catch (error) {
      if (saved.size === 0) throw error;
      // A newer OpenSSL may refuse one of them.
      this.#options.logger.warn("failed to start proxy, retrying with one certificate at a time", { error });
      await this.#start(capacity, new Map());
    }
    this.#counters = new Counters(this.#ask);
    this.#requests.processReplaced();
    await this.#read();
  }

  async #start(capacity: number, certificates: ReadonlyMap<string, string>): Promise<void> {
    this.#checkOpen();
    this.#certificates.writeList(certificates);
    const { namespace, logger } = this.#options;
    const predecessor = this.#process;
    const { process, exit } = startProcess(this.#folder, {
      namespace,
      capacity,
      predecessor,
      version: this.#version,
      variant: this.#variant.digest,
      stderr: this.#output.fd,
      requestLog: this.#requestLog.fd,
    });
    if (!(await this.#isServing(process))) {
      await kill(process);
      const failure = this.#failure("has failed to start", await exit);
      const tooOld = await whyTooOld("haproxy").catch(() => undefined);
      throw tooOld ? new TswarmError("unsupported", tooOld, { cause: failure }) : failure;
    }
    if (predecessor) retire(predecessor);
    this.#follow(process, exit);
    keepKeysFromCoreDumps(process);
    logger.info("proxy started", { pid: process.pid, replaces: predecessor?.pid });
  }

  /** Routes lead to a pool only while it has its servers. */
  async #apply(): Promise<void> {
    const { changed, pools } = this.#desired;
    for (const pool of changed.pools) await this.#servers.add(pool, pools.get(pool));
    await updateMaps(this.#ask, this.#maps, this.#desired);
    for (const pool of changed.pools) {
      await this.#servers.disableOthers(pool, pools.get(pool));
      if (!pools.has(pool)) await this.#counters.reset(pool);
    }
    changed.pools.clear();
    for (const host of changed.hosts) {
      const certificate = this.#desired.certificateOf(host);
      // A host keeps its certificate until it gets another one.
      if (certificate) await this.#certificates.set(host, certificate.pem);
      else if (this.#desired.httpsRoutes(host).length === 0) await this.#certificates.remove(host);
      else this.#certificates.errors.delete(host);
    }
    changed.hosts.clear();
  }

  #deleteServersLater(): void {
    if (this.#isClosed || !this.#servers.hasDisabled) return;
    this.#deletion ??= setTimeout(async () => {
      // After a failure, it is unknown which servers the process has.
      await this.#mutex.run(() => this.#servers.deleteUnused()).catch(this.#end.resolve);
      this.#deletion = undefined;
      this.#deleteServersLater();
    }, this.#options.deleteDelayMs ?? DELETE_DELAY_MS);
  }
}

/** Adopts the proxy that runs in the folder, or starts one. `all` has all services. */
export const openProxy = async (options: ProxyOptions, all: ProxyChanges): Promise<RunningProxy> => {
  const proxy = new Haproxy(options);
  try {
    await proxy.adopt();
    await proxy.update(all);
    await proxy.renew();
    return proxy;
  } catch (error) {
    proxy.close();
    throw error;
  }
};

/** Ends the processes of a closed proxy with their connections, and removes the folder. Both may be missing. */
export const stopProxy = async (folder: string): Promise<void> => {
  await Promise.all(findProcesses(folder).map(kill));
  rmSync(folder, { recursive: true, force: true });
};
