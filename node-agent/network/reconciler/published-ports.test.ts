import { expect } from "chai";
import { releasePort, takePort } from "#net/kernel/listeners.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import type { PublishedPort } from "#net/model/host-networks.ts";
import { readHostAddresses } from "#node-agent/network/reconciler/host-addresses.ts";
import { createPublishedPorts, portInUseError } from "#node-agent/network/reconciler/published-ports.ts";

const port = (number: number): PublishedPort => ({
  protocol: "tcp",
  port: number,
  hostIp: "",
  target: 80,
  backends: [],
});

describe("published ports of a node", () => {
  let netns: ScratchNetns;
  before(() => void (netns = scratchNetns()));
  after(() => netns.remove());

  it("are bound while they are wanted, and reported as unavailable while another program uses them", () => {
    const other = takePort(netns.path, port(8081))!;
    const ports = createPublishedPorts(netns.path);
    expect(ports.claim([port(8080), port(8081)])).to.deep.equal([port(8080)]);
    expect(ports.errorFor(port(8080))).to.equal(undefined);
    expect(ports.errorFor(port(8081))!.code).to.equal("conflict");
    expect(ports.errors()).to.have.length(1);
    expect(ports.errors()[0]).to.match(/8081\/tcp of this host is in use/);
    expect(() => takePort(netns.path, port(8080))).to.throw(/8080/);
    releasePort(other);
    expect(ports.claim([port(8081)])).to.deep.equal([port(8081)]);
    expect(ports.errors()).to.deep.equal([]);
    releasePort(takePort(netns.path, port(8080))!);
    ports.releaseAll();
    releasePort(takePort(netns.path, port(8081))!);
  });

  it("get their rules without an error while the host lacks their address, and are bound when it arrives", () => {
    const floating = { ...port(8082), hostIp: "192.0.2.9" };
    netns.exec("ip", "link", "set", "lo", "up");
    const ports = createPublishedPorts(netns.path, () => readHostAddresses(netns.path));
    expect(ports.claim([floating])).to.deep.equal([floating]);
    expect([ports.errors(), ports.dependsOnAddresses()]).to.deep.equal([[], true]);
    expect(ports.errorFor(floating)!.message).to.include("no address 192.0.2.9");
    netns.exec("ip", "addr", "add", "192.0.2.9/32", "dev", "lo");
    expect(readHostAddresses(netns.path)).to.include.members(["127.0.0.0/8", "192.0.2.9/32"]);
    expect(ports.claim([floating])).to.deep.equal([floating]);
    expect([ports.errorFor(floating), ports.dependsOnAddresses()]).to.deep.equal([undefined, false]);
    expect(() => takePort(netns.path, floating)).to.throw(/in use/);
    ports.releaseAll();
  });

  it("have no error if their address has left since the addresses were read", () => {
    const floating = { ...port(8083), hostIp: "192.0.2.10" };
    netns.exec("ip", "link", "set", "lo", "up");
    const ports = createPublishedPorts(netns.path, () => ["192.0.2.10/32"]);
    expect(ports.claim([floating])).to.deep.equal([floating]);
    expect([ports.errors(), ports.dependsOnAddresses()]).to.deep.equal([[], true]);
  });

  it("of a container on the host's network are refused with the name of the program that uses them", () => {
    const listener = { protocol: "tcp", port: 8080, hostIp: "192.0.2.1", owner: "nginx (pid 812)" } as const;
    const refusal = (more: object) => portInUseError([listener], { protocol: "tcp", port: 8080, hostIp: "", ...more });
    expect(refusal({})?.message).to.equal("port 8080/tcp of this host is in use by nginx (pid 812)");
    expect(refusal({})?.code).to.equal("conflict");
    expect(refusal({ hostIp: "192.0.2.1" })).not.to.equal(undefined);
    for (const other of [{ hostIp: "192.0.2.2" }, { port: 8081 }, { protocol: "udp" }])
      expect(refusal(other)).to.equal(undefined);
  });
});
