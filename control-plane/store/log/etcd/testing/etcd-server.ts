// Runs real members of etcd on the loopback interface.
import { type ChildProcess, execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { unpackPackage } from "#base/testing/debian-package.ts";
import { freePort } from "#base/testing/free-port.ts";
import { Datastore } from "#proto/gen/datastore.ts";

const PACKAGES = { etcd: "etcd-server", etcdctl: "etcd-client" } as const;

/** Debian's, unless ETCD_BIN names a folder with another version. */
export const etcdProgram = (name: keyof typeof PACKAGES): string =>
  join(process.env.ETCD_BIN ?? join(unpackPackage(PACKAGES[name]), "usr/bin"), name);

/** Writes ca.pem, and NAME.pem with NAME.key for "server" and "client". */
export const createCertificates = (dir: string, serverAddresses: readonly string[]): void => {
  const issue = (name: string, ...more: string[]): void => {
    const request = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN=${name}`;
    execFileSync("openssl", [...request.split(" "), "-keyout", `${name}.key`, "-out", `${name}.pem`, ...more], {
      cwd: dir,
      stdio: "pipe",
    });
  };
  const signed = ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"];
  issue("ca");
  issue("server", ...signed, "-addext", `subjectAltName=${serverAddresses.map((address) => `IP:${address}`)}`);
  issue("client", ...signed);
};

/** For etcd and etcdctl in the folder of `createCertificates`. */
export const SERVER_TLS: readonly string[] = [
  "--cert-file=server.pem",
  "--key-file=server.key",
  "--trusted-ca-file=ca.pem",
  "--client-cert-auth",
];
export const CLIENT_TLS: readonly string[] = ["--cacert=ca.pem", "--cert=client.pem", "--key=client.key"];

export type EtcdOptions = {
  readonly members?: number;
  readonly tls?: boolean;
  readonly flags?: readonly string[];
  /** By default the data is in memory, because other tests keep the disk busy. */
  readonly parent?: string;
};

export class TestEtcd {
  readonly dir: string;
  readonly endpoints: string[] = [];
  readonly processes: ChildProcess[] = [];
  readonly #peerUrls: string[] = [];
  readonly #options: EtcdOptions;
  #prefixes = 0;

  constructor(options: EtcdOptions = {}) {
    this.#options = options;
    this.dir = mkdtempSync(join(options.parent ?? "/dev/shm", "tswarm-etcd-"));
    if (options.tls) createCertificates(this.dir, ["127.0.0.1"]);
  }

  /** Starts the members that don't run, and waits until all serve reads. */
  async start(): Promise<this> {
    while (this.endpoints.length < (this.#options.members ?? 1)) {
      this.endpoints.push(`127.0.0.1:${await freePort()}`);
      this.#peerUrls.push(`http://127.0.0.1:${await freePort()}`);
    }
    for (const i of this.endpoints.keys()) if (!this.#isRunning(i)) this.processes[i] = this.#spawn(i);
    for (let attempts = 1; ; attempts++) {
      await setTimeout(100);
      try {
        await this.ctl("endpoint", "health");
        return this;
      } catch (error) {
        if (attempts === 10) throw error;
      }
    }
  }

  #isRunning(i: number): boolean {
    return this.processes[i]?.exitCode === null && this.processes[i].signalCode === null;
  }

  #spawn(i: number): ChildProcess {
    const { tls, flags = [] } = this.#options;
    const url = `${tls ? "https" : "http"}://${this.endpoints[i]}`;
    const args = [
      ...[`--name=e${i}`, `--data-dir=e${i}`, `--initial-cluster=${this.#peerUrls.map((peer, n) => `e${n}=${peer}`)}`],
      ...[`--listen-peer-urls=${this.#peerUrls[i]}`, `--initial-advertise-peer-urls=${this.#peerUrls[i]}`],
      ...[`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`, ...(tls ? SERVER_TLS : []), ...flags],
    ];
    return spawn("setpriv", ["--pdeathsig=KILL", etcdProgram("etcd"), ...args], {
      cwd: this.dir,
      stdio: "ignore",
      env: {},
    });
  }

  /** With a prefix that no earlier call has returned. */
  datastore(): Datastore {
    const { tls } = this.#options;
    const [caPem, certPem, keyPem] = tls
      ? ["ca.pem", "client.pem", "client.key"].map((name) => readFileSync(join(this.dir, name), "utf8"))
      : [];
    return Datastore.fromPartial({
      endpoints: this.endpoints,
      prefix: `/test${++this.#prefixes}`,
      tls,
      caPem,
      certPem,
      keyPem,
    });
  }

  async ctl(...args: string[]): Promise<string> {
    const flags = [`--endpoints=${this.endpoints}`, ...(this.#options.tls ? CLIENT_TLS : [])];
    const options = { cwd: this.dir, env: {}, maxBuffer: 256 << 20 };
    return (await promisify(execFile)(etcdProgram("etcdctl"), [...flags, ...args], options)).stdout;
  }

  /** etcd has etcdutl since 3.5, and etcdctl can't do this since 3.6. */
  restore(snapshot: string, dataDir: string): void {
    const etcdctl = etcdProgram("etcdctl");
    const program = [join(dirname(etcdctl), "etcdutl")].find(existsSync) ?? etcdctl;
    execFileSync(program, ["snapshot", "restore", snapshot, `--data-dir=${dataDir}`], { cwd: this.dir, stdio: "pipe" });
  }

  async kill(i: number): Promise<void> {
    if (!this.#isRunning(i)) return;
    this.processes[i]!.kill("SIGKILL");
    await once(this.processes[i]!, "exit");
  }

  async end(): Promise<void> {
    for (const i of this.processes.keys()) await this.kill(i);
    rmSync(this.dir, { recursive: true, force: true });
  }
}
