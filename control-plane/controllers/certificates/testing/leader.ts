// The certificates of a leader for tests, with a log in memory.
import type { Clock } from "#base/clock.ts";
import { silentLogger } from "#base/log.ts";
import { realClock, systemRandom } from "#base/node/system.ts";
import type { CertificateOptions } from "#control-plane/controllers/certificates/actions.ts";
import { followCertificates } from "#control-plane/controllers/certificates/follow-certificates.ts";
import { requestRenewal } from "#control-plane/controllers/certificates/renew.ts";
import { createFile, rotateData } from "#control-plane/operations/secrets/files.ts";
import { createState } from "#control-plane/state/state.ts";
import type { LeaderComponent } from "#control-plane/store/leadership.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState, type ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { CertificateFailure, IssuedCertificate } from "#proto/gen/certificate.ts";
import { type AcmeConfig, Route } from "#proto/gen/route.ts";
import { Cluster, type HostCertificate, Node, NodeState, Service, SharedFileSpec } from "#proto/gen/types.ts";

export type TestLeader = Pick<ReplicatedState, "state" | "write"> & {
  readonly clock: Clock;
  /** Replaces the routes. */
  route(...routes: (string | Route)[]): Promise<unknown>;
  configure(acme: AcmeConfig | undefined): Promise<unknown>;
  /** Without hosts, all. Resolves with those that are renewed. */
  renew(...hosts: string[]): Promise<readonly string[]>;
  /** Creates or rotates it. */
  setSecret(name: string, text: string): Promise<unknown>;
  /** Resolves with the first result that is neither undefined nor false. */
  until<T>(host: string, read: (stored: HostCertificate | undefined) => T | undefined | false): Promise<T>;
  issued(host: string, otherThan?: IssuedCertificate): Promise<IssuedCertificate>;
  failed(host: string, attempts?: number): Promise<CertificateFailure>;
  /** Sets the wall clock forward, and ends all waits. */
  skipTo(time: number): void;
  /** Sets the monotonic clock forward. */
  age(ms: number): void;
  /** Continues with nothing but the state, as a new leader does. */
  replace(): void;
  stop(): void;
};

const SPEED = 10;

export const httpsRoute = (host: string): Route => Route.fromPartial({ host, port: 80, scheme: "https" });

/** Its cluster has the nodes n1, n2 and n3, at 127.0.0.1 to 127.0.0.3. Pauses are shortened, but not back-offs. */
export const startLeader = async (options: Partial<CertificateOptions> = {}): Promise<TestLeader> => {
  let skippedMs = 0;
  let agedMs = 0;
  const timers = new Set<() => void>();
  const clock: Clock = {
    now: () => Date.now() + skippedMs,
    monotonic: () => realClock.monotonic() + agedMs,
    after(ms, callback) {
      const fire = (): void => {
        if (cancel()) callback();
      };
      const clear = realClock.after(ms / SPEED, fire);
      const cancel = (): boolean => {
        clear();
        return timers.delete(fire);
      };
      timers.add(fire);
      return cancel;
    },
  };
  const replicated = createReplicatedState(createState(), realClock, systemRandom);
  replicated.attach(createMemoryLog(replicated.machine));
  const { state, write } = replicated;
  await write((tx) => {
    tx.put("cluster", Cluster.fromPartial({ id: "c", spec: {} }));
    for (const n of [1, 2, 3])
      tx.put("node", Node.fromPartial({ id: `n${n}`, status: { state: NodeState.NODE_READY, addr: `127.0.0.${n}` } }));
  });

  let component: LeaderComponent | undefined;
  const stop = (): void => component?.stop("");
  const replace = (): void => {
    stop();
    const dispatcher = { caughtUp: async () => true };
    const reach = { port: 0, resolve: async () => [] };
    component = followCertificates({ replicated, dispatcher, clock, logger: silentLogger, reach, ...options });
    void component.start("");
  };
  replace();

  const until: TestLeader["until"] = (host, read) =>
    new Promise((resolve) => {
      const check = (): void => {
        const value = read(state.get("certificate", host));
        if (value === undefined || value === false) return;
        unwatch();
        resolve(value);
      };
      const unwatch = state.watch(check);
      check();
    });

  return {
    state,
    write,
    clock,
    until,
    replace,
    stop,
    route(...given) {
      const routes = given.map((route) => (typeof route === "string" ? httpsRoute(route) : route));
      const spec = { annotations: { name: "web" }, routes };
      return write((tx) => tx.put("service", Service.fromPartial({ ...tx.get("service", "web"), id: "web", spec })));
    },
    configure: (acme) => write((tx) => tx.put("cluster", { ...tx.cluster()!, spec: { ...tx.cluster()!.spec!, acme } })),
    renew: async (...hosts) =>
      (await replicated.writeInSteps((tx) => requestRenewal(tx, { hosts, all: hosts.length === 0 }))).value.hosts,
    setSecret: (name, text) =>
      write((tx, ctx) => {
        const [old, data] = [tx.fileByName("secret", name), Buffer.from(text)];
        const spec = SharedFileSpec.fromPartial({ annotations: { name }, secret: true, data });
        return old ? rotateData(tx, ctx, old, data) : createFile(tx, ctx, { spec });
      }),
    issued: (host, otherThan) =>
      until(host, (stored) => stored?.issued?.chainPem !== otherThan?.chainPem && stored?.issued),
    failed: (host, attempts = 1) =>
      until(host, (stored) => (stored?.failure?.attempts ?? 0) >= attempts && stored?.failure),
    age(ms) {
      agedMs += ms;
    },
    skipTo(time) {
      skippedMs = Math.max(skippedMs, time - Date.now());
      for (const fire of [...timers]) fire();
    },
  };
};
