// The lower bound for the reconnection of an agent: the CPU time of a new process that only accepts connections with mutual TLS
// and grpc-js. On each, it exchanges as many messages as the start of a session has. No code of a manager runs.
// Usage: node bench/grpc-connections.ts [--clients 5000]
import { execFileSync, fork } from "node:child_process";
import { constants } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createServer } from "node:tls";
import { parseArgs } from "node:util";
import { Client, credentials, Server, ServerCredentials, type ServerDuplexStream } from "@grpc/grpc-js";
import { MANAGER_YOUNG_GENERATION } from "#base/node/manager-heap.ts";
import { parseCount } from "./measure/arguments.ts";

const PATH = "/bench/Session";
const CLIENTS_PER_PROCESS = 500;
const AT_A_TIME = 4;
const START = Buffer.alloc(500);
const ANSWERS = [80, 900, 1_500].map((size) => Buffer.alloc(size));
const APPLIED = Buffer.alloc(8);

type Job = { readonly ca: string; readonly pem: string; readonly count: number; readonly port?: number };

const same = (bytes: Buffer): Buffer => bytes;

/** Both sides use the same certificate. `pem` has it and its key. */
const createCertificates = (): Pick<Job, "ca" | "pem"> => {
  const cwd = mkdtempSync(join(tmpdir(), "grpc-connections-"));
  const create = (name: string, more: string): void => {
    const line = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ${name}.key -out ${name}.pem ${more}`;
    execFileSync("openssl", line.split(" "), { cwd, stdio: "pipe" });
  };
  const read = (name: string): string => readFileSync(join(cwd, name), "utf8");
  try {
    create("ca", "-subj /CN=ca");
    create("node", "-subj /CN=node -CA ca.pem -CAkey ca.key");
    return { ca: read("ca.pem"), pem: read("node.key") + read("node.pem") };
  } finally {
    rmSync(cwd, { recursive: true });
  }
};

const start = (job: Job, execArgv: string[] = []): void => {
  const child = fork(import.meta.filename, { execArgv });
  child.once("exit", (code) => code && process.exit(code)).send(job);
};

const connectAll = async ({ ca, pem, count, port }: Job): Promise<void> => {
  const secure = credentials.createSsl(Buffer.from(ca), Buffer.from(pem), Buffer.from(pem));
  const options = { "grpc.use_local_subchannel_pool": 1, "grpc.ssl_target_name_override": "node" };
  const connect = (): Promise<void> =>
    new Promise((resolve, reject) => {
      const stream = new Client(`127.0.0.1:${port}`, secure, options).makeBidiStreamRequest(PATH, same, same);
      let answers = 0;
      stream.on("error", reject).on("data", () => ++answers === ANSWERS.length && stream.write(APPLIED, resolve));
      stream.write(START);
    });
  let left = count;
  await Promise.all(
    Array.from({ length: AT_A_TIME }, async () => {
      while (left-- > 0) await connect();
    }),
  );
};

const serve = async (job: Job): Promise<void> => {
  const { ca, pem, count } = job;
  const { promise: allOpen, resolve } = Promise.withResolvers<void>();
  let open = 0;
  const onSession = (call: ServerDuplexStream<Buffer, Buffer>): void =>
    void call.once("data", () => {
      for (const answer of ANSWERS) call.write(answer);
      call.once("data", () => ++open === count && resolve());
    });
  const grpc = new Server({ "grpc.enable_channelz": 0 });
  grpc.register(PATH, onSession, same, same, "bidi");
  const injector = grpc.createConnectionInjector(ServerCredentials.createInsecure());
  const secure = { ca, key: pem, cert: pem, requestCert: true, secureOptions: constants.SSL_OP_NO_TICKET };
  const tls = createServer({ ...secure, ALPNProtocols: ["h2"] }, (socket) => injector.injectConnection(socket));
  await once(tls.listen(0, "127.0.0.1"), "listening");
  const { port } = tls.address() as AddressInfo;
  for (let left = count; left > 0; left -= CLIENTS_PER_PROCESS)
    start({ ...job, port, count: Math.min(left, CLIENTS_PER_PROCESS) });
  const before = process.cpuUsage();
  await allOpen;
  const { user, system } = process.cpuUsage(before);
  console.log(`${((user + system) / 1_000 / count).toFixed(2)} ms of CPU time for each of ${count} connections`);
  process.exit();
};

if (process.send === undefined) {
  const { values } = parseArgs({ options: { clients: { type: "string", default: "5000" } } });
  start({ ...createCertificates(), count: parseCount("clients", values.clients) }, [MANAGER_YOUNG_GENERATION]);
} else {
  process.once("disconnect", () => process.exit());
  const [job] = (await once(process, "message")) as [Job];
  await (job.port === undefined ? serve(job) : connectAll(job));
}
