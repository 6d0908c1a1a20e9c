// Published ports with SCTP, and over a bad network: a client on the segment of two hosts connects to the first, and the
// backend runs on the second. `make verify-release` runs this file, because many kernels of build machines lack netem and SCTP.
import { type ChildProcess, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { Reconciler } from "#net/exec/reconciler.ts";
import { PatientReconciler } from "#net/exec/testing/patient-reconciler.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import type { HostNetworks, MeshMember, PublishedPort } from "#net/model/host-networks.ts";
import { deriveMac } from "#net/model/mac.ts";
import { attach, container, overlayNetwork, remote } from "#net/plan/testing/testdata.ts";

type Side = 0 | 1;
const VTEPS = ["192.0.2.1", "192.0.2.2"] as const;
const CLIENT = "192.0.2.254";
const FILE_BYTES = 400_000;

const mesh = overlayNetwork(1);
const member = (side: Side): MeshMember => ({
  ipv4: `10.1.0.20${side}`,
  ipv6: `fd00:1::20${side}`,
  mac: deriveMac(`mesh ${side}`),
  vtep: VTEPS[side],
});
const port = (protocol: PublishedPort["protocol"], number: number): PublishedPort => ({
  protocol,
  port: number,
  hostIp: "",
  target: number - 8000,
  backends: [{ ipv4: "10.1.0.3", ipv6: "fd00:1::3" }],
});
const desired = (side: Side): HostNetworks => ({
  node: { vtep: VTEPS[side], dataPathPort: 4789, managers: [] },
  networks: [{ ...mesh, mesh: { self: member(side), others: [member(side === 0 ? 1 : 0)] } }],
  containers: side === 1 ? [container("t3", attach(mesh, 3))] : [],
  remotes: side === 0 ? [remote(mesh, 3, VTEPS[1])] : [],
  published: [port("tcp", 8080), port("tcp", 8081), port("sctp", 8081)],
});

describe("published ports with Debian's kernel", () => {
  const hosts: (ScratchHost & { readonly reconciler: Reconciler })[] = [];
  const servers: ChildProcess[] = [];
  const folder = mkdtempSync(join(tmpdir(), "tswarm-files-"));
  let segment: ScratchNetns;

  before(() => {
    segment = scratchNetns();
    const ip = (netns: ScratchNetns, command: string) => void netns.exec("ip", ...command.split(" "));
    ip(segment, "link add segment type bridge");
    ip(segment, "link set segment up");
    ip(segment, `addr add ${CLIENT}/24 dev segment`);
    for (const side of [0, 1] as const) {
      const host = scratchHost();
      hosts.push({ ...host, reconciler: new PatientReconciler(host.place) });
      ip(segment, `link add p${side} master segment type veth peer name uplink netns ${host.netns.name}`);
      ip(segment, `link set p${side} up`);
      ip(host.netns, "link set lo up");
      ip(host.netns, `addr add ${VTEPS[side]}/24 dev uplink`);
      ip(host.netns, "link set uplink up");
    }
    for (const side of [0, 1] as const) expect(hosts[side]!.reconciler.apply(desired(side)).errors).to.deep.equal([]);
    servers.push(
      hosts[1]!.spawn("c-t3", "busybox", "httpd", "-f", "-p", "80", "-h", folder),
      hosts[1]!.spawn("c-t3", "iperf3", "-s", "-p", "81"),
    );
  });

  after(() => {
    for (const server of servers) server.kill();
    for (const host of hosts) {
      host.reconciler.teardown();
      host.remove();
    }
    segment?.remove();
    rmSync(folder, { recursive: true });
  });

  /** Runs a program of the client. Rejects with its output if it fails. */
  const run = (command: string, ...args: string[]): Promise<Buffer> =>
    new Promise((resolve, reject) => {
      const client = spawn("nsenter", [`--net=${segment.path}`, command, ...args]);
      const output: Buffer[] = [];
      client.stdout.on("data", (data) => output.push(data));
      client.stderr.on("data", (data) => output.push(data));
      client.on("close", (code) => {
        const all = Buffer.concat(output);
        if (code === 0) resolve(all);
        else reject(new Error(`${command} ended with ${code}: ${all.toString("latin1").slice(-500)}`));
      });
    });

  it("forwards SCTP to a backend on another host", async () => {
    const args = ["-c", VTEPS[0], "-p", "8081", "--sctp", "-n", "200K", "-J"];
    const { start, end } = JSON.parse((await run("iperf3", ...args)).toString());
    expect(start.test_start.protocol).to.equal("SCTP");
    // The test ends while the last packets are on their way.
    expect(end.sum_received.bytes).to.be.greaterThan(0);
  });

  it("delivers a file unchanged although packets are delayed, reordered, duplicated and lost", async () => {
    const file = randomBytes(FILE_BYTES);
    writeFileSync(join(folder, "file"), file);
    const faults = "delay 20ms 10ms reorder 20% duplicate 2% loss 3%".split(" ");
    for (const link of ["p0", "p1"]) segment.exec("tc", "qdisc", "add", "dev", link, "root", "netem", ...faults);
    const received = await run("curl", "-sS", "-m", "150", `http://${VTEPS[0]}:8080/file`);
    expect(received.equals(file)).to.equal(true);
    const [{ drops }] = JSON.parse(segment.exec("tc", "-j", "-s", "qdisc", "show", "dev", "p0"));
    expect(drops).to.be.greaterThan(0);
  });
});
