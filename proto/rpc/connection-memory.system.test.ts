import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { expect } from "chai";
import { releaseBufferPages } from "#base/node/buffer-pages.ts";
import { createCa, createKeyAndRequest, issueCertificate } from "#base/node/x509.ts";
import { createServers, listenSecurely } from "#proto/rpc/listener.ts";
import { identitySource } from "#proto/rpc/security.ts";

const CONNECTIONS = 60;

/** In another process, so that only the listener allocates buffers in this one. */
const CLIENTS = `
const [url, key, cert] = process.argv.slice(1);
const connect = (left) => left === 0 ? console.log("connected") :
  require("http2").connect(url, { key, cert, rejectUnauthorized: false }).once("remoteSettings", () => connect(left - 1));
connect(${CONNECTIONS});`;

/** The part of malloc's heap that occupies no memory. */
const releasedKib = (): number => {
  const heaps = readFileSync("/proc/self/smaps", "latin1").matchAll(/\[heap\]\nSize: +(\d+).*?\nRss: +(\d+)/gs);
  return [...heaps].reduce((sum, [, size, resident]) => sum + Number(size) - Number(resident), 0);
};

/** Leaves used memory in malloc's heap, as a manager has it. The result keeps malloc from returning it to the kernel. */
const useAndFreeMemory = (): Buffer[] => {
  const blocks = Array.from({ length: 1_000 }, () => Buffer.allocUnsafeSlow(30_000).fill(1));
  for (const [index, { buffer }] of blocks.entries()) if (index % 10 !== 9) buffer.transfer(0);
  return blocks;
};

describe("the buffers of a node's connection", () => {
  it("occupy only the pages that they use", async () => {
    const ca = await createCa(Date.now());
    const { keyPem, csrPem } = await createKeyAndRequest();
    const subject = { nodeId: "m1", clusterId: "c", role: "manager" } as const;
    const certificatePem = await issueCertificate(ca, csrPem, subject, Date.now(), 3_600_000);
    const identity = identitySource({ keyPem, certificatePem, caPem: ca.certificatePem });
    const options = { address: "127.0.0.1:0", identity, servers: createServers(), beforeBuffer: releaseBufferPages };
    using cleanup = new DisposableStack();
    const listener = await listenSecurely(options);
    cleanup.defer(listener.close);
    const blocks = useAndFreeMemory();
    const before = releasedKib();
    const args = ["-e", CLIENTS, "--", `https://127.0.0.1:${listener.port}`, keyPem, certificatePem];
    const clients = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] });
    cleanup.defer(() => clients.kill());
    await once(clients.stdout, "data");
    // Each of the two buffers has three whole pages.
    expect((releasedKib() - before) / CONNECTIONS).to.be.above(14);
    blocks.length = 0;
  });
});
