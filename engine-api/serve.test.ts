import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readlinkSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createCa } from "#base/node/x509.ts";
import { freePort } from "#base/testing/free-port.ts";
import { networkListener, tryToLink } from "#engine-api/serve.ts";

/** Connects as soon as somebody listens. */
const connectTo = async (port: number): Promise<Socket> => {
  for (;;) {
    const socket = connect(port, "127.0.0.1");
    const isOpen = await once(socket, "connect").then(
      () => true,
      () => false,
    );
    if (isOpen) return socket;
    await sleep(10);
  }
};

describe("Engine API over the network", () => {
  it("closes connections that don't begin TLS", async () => {
    const certificates = mkdtempSync(join(tmpdir(), "tswarm-certs-"));
    const { keyPem, certificatePem } = await createCa(Date.now());
    for (const [name, pem] of Object.entries({ ca: certificatePem, cert: certificatePem, key: keyPem }))
      writeFileSync(join(certificates, `${name}.pem`), pem);
    const port = await freePort();
    const stop = new AbortController();
    const address = { host: "127.0.0.1", port, certificates };
    const listening = networkListener(createServer(), address, silentLogger, 20)(stop.signal);
    const socket = await connectTo(port);
    socket.resume();
    await once(socket, "close");
    stop.abort();
    await listening;
    rmSync(certificates, { recursive: true });
    expect(socket.destroyed).to.equal(true);
  });
});

describe("the link in place of Docker's socket", () => {
  let folder: string;
  let path: string;
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), "tswarm-link-"));
    path = join(folder, "docker.sock");
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  it("replaces a socket on which nobody answers", async () => {
    writeFileSync(path, "");
    await tryToLink("/run/x", silentLogger, path);
    expect(readlinkSync(path)).to.equal("/run/x");
  });

  it("leaves a socket alone on which another program answers", async () => {
    const other = createServer().listen(path);
    await once(other, "listening");
    await tryToLink("/run/x", silentLogger, path);
    other.close();
    expect(() => readlinkSync(path)).to.throw();
  });

  it("does not end the agent if a folder is there", async () => {
    mkdirSync(join(path, "x"), { recursive: true });
    await tryToLink("/run/x", silentLogger, path);
    expect(existsSync(join(path, "x"))).to.equal(true);
  });
});
