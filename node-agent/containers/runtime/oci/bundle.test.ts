import { expect } from "chai";
import { idleContainer } from "#node-agent/containers/runtime/testing/idle-container.ts";
import { Mount } from "#proto/gen/types.ts";
import type { ContainerSpec } from "../runtime.ts";
import { execProcess, type HostFacts, ociConfig } from "./bundle.ts";
import { ALL_CAPABILITIES } from "./capabilities.ts";

const host: HostFacts = {
  arch: "x64",
  kernel: "6.1.0",
  capabilities: ALL_CAPABILITIES,
  maxOpenFiles: 4096,
  minOomScoreAdj: -1000,
  defaultPids: 8_192,
  cgroupParent: "tswarm",
  hasSwappiness: true,
  initPath: "/usr/bin/tini",
};
const root = { uid: 0, gid: 0, additionalGids: [], home: "/root" };
const web = { uid: 33, gid: 34, additionalGids: [34, 50], home: "/srv" };
const spec = (changes: Partial<ContainerSpec> = {}): ContainerSpec =>
  idleContainer("t1", "/r", {
    taskName: "web.1.t1",
    netns: { path: "/run/netns/x" },
    hostname: "h",
    args: ["a", "b"],
    cwd: "",
    stopSignal: "SIGTERM",
    logPath: "/l",
    ...changes,
  });

describe("ociConfig", () => {
  it("creates new namespaces, and joins the given network namespace", () => {
    const { namespaces } = ociConfig(spec(), root, host).linux;
    expect(namespaces.map((n) => n.type)).to.have.members(["pid", "ipc", "uts", "mount", "cgroup", "network"]);
    expect(namespaces.find((n) => n.type === "network")?.path).to.equal("/run/netns/x");
  });

  it("has neither a network namespace nor sysctls with host networking", () => {
    const { linux } = ociConfig(spec({ netns: "host" }), root, host);
    expect(linux.namespaces.map((n) => n.type)).to.not.include("network");
    expect(linux.sysctl).to.deep.equal({});
  });

  it("has only the limits that are set, and the default for processes", () => {
    expect(ociConfig(spec(), root, host).linux.resources).to.have.all.keys("devices", "pids");
    expect(ociConfig(spec(), root, host).linux.resources.pids).to.deep.equal({ limit: 8_192 });
    const limits = { memoryBytes: 1e6, nanoCpus: 1.5e9, pids: 9 };
    expect(ociConfig(spec({ limits }), root, host).linux.resources).to.deep.include({
      memory: { limit: 1e6, swap: 2e6 },
      cpu: { period: 100_000, quota: 150_000 },
      pids: { limit: 9 },
    });
    const swap = (memorySwapBytes: number) =>
      ociConfig(spec({ limits: { ...limits, memorySwapBytes } }), root, host).linux.resources.memory!.swap;
    expect([0, 3e6, -1].map(swap)).to.deep.equal([2e6, 3e6, -1]);
    const swappiness = (hasSwappiness: boolean, memorySwappiness: number | undefined) =>
      ociConfig(spec({ limits: { ...limits, memorySwappiness } }), root, { ...host, hasSwappiness }).linux.resources
        .memory!.swappiness;
    expect([swappiness(true, 0), swappiness(true, -1), swappiness(true, undefined)]).to.deep.equal([
      0,
      undefined,
      undefined,
    ]);
    expect(swappiness(false, 10)).to.equal(undefined);
    const little = { memoryBytes: 0, nanoCpus: 1e6, pids: 0 };
    expect(ociConfig(spec({ limits: little }), root, host).linux.resources.cpu?.quota).to.equal(1000);
  });

  it("gives users other than root only the bounding set", () => {
    const { capabilities } = ociConfig(spec(), web, host).process;
    expect(capabilities.effective).to.deep.equal([]);
    expect(capabilities.bounding).to.include("CAP_CHOWN");
  });

  it("sets the limits of processes", () => {
    const ulimits = [
      { name: "nofile", soft: 10, hard: 20 },
      { name: "core", soft: 0, hard: -1 },
    ];
    const written = JSON.stringify(ociConfig(spec({ ulimits }), root, host).process.rlimits);
    expect(written).to.equal(
      '[{"type":"RLIMIT_NOFILE","soft":10,"hard":20},{"type":"RLIMIT_CORE","soft":0,"hard":18446744073709551615}]',
    );
  });

  it("does not set a higher limit for open files than the agent's", () => {
    expect(ociConfig(spec(), root, host).process.rlimits[0]).to.deep.include({ soft: 4096, hard: 4096 });
  });

  it("raises the default OOM score to the agent's lowest, and refuses a chosen one below it", () => {
    const score = (oomScoreAdj: number, minOomScoreAdj: number) =>
      ociConfig(spec({ oomScoreAdj }), root, { ...host, minOomScoreAdj }).process.oomScoreAdj;
    expect([score(0, -500), score(0, 200), score(-500, -500), score(300, 200)]).to.deep.equal([0, 200, -500, 300]);
    expect(() => score(-600, -500)).to.throw("can't set a score below -500");
  });

  it("adds devices with their permissions, and removes all restrictions of privileged containers", () => {
    const node = { path: "/dev/x", type: "c" as const, major: 10, minor: 229, fileMode: 0o660, uid: 0, gid: 44 };
    const devices = [{ node, permissions: "r" }];
    const { linux } = ociConfig(spec(), root, host, devices);
    expect(linux.devices).to.deep.equal([node]);
    expect(linux.resources.devices[0]).to.deep.equal({ allow: false, access: "rwm" });
    expect(linux.resources.devices.at(-1)).to.deep.equal({
      allow: true,
      type: "c",
      major: 10,
      minor: 229,
      access: "r",
    });
    const privileged = ociConfig(spec({ privileged: true }), root, host, devices);
    expect(privileged.linux).to.deep.include({ maskedPaths: [], readonlyPaths: [], devices: [node] });
    expect(privileged.linux).not.to.have.property("seccomp");
    expect(ociConfig(spec({ privileged: true, seccomp: "builtin" }), root, host).linux).to.have.property("seccomp");
    expect(privileged.linux.resources.devices).to.deep.equal([{ allow: true, access: "rwm" }]);
    expect(privileged.process.capabilities.effective).to.deep.equal(ALL_CAPABILITIES);
    expect(privileged.mounts.filter(({ options }) => options.includes("ro"))).to.deep.equal([]);
  });

  it("allows devices by rules, and protects other paths on request", () => {
    const { linux } = ociConfig(
      spec({ deviceRules: ["c 189:* rwm", "b 8:0 r"], protectedPaths: { masked: ["/a"], readOnly: [] } }),
      root,
      host,
    );
    expect(linux.resources.devices.slice(-2)).to.deep.equal([
      { allow: true, type: "c", major: 189, access: "rwm" },
      { allow: true, type: "b", major: 8, minor: 0, access: "r" },
    ]);
    expect([linux.maskedPaths, linux.readonlyPaths]).to.deep.equal([["/a"], []]);
    expect(ociConfig(spec(), root, host).linux.maskedPaths).to.include("/proc/kcore");
  });

  it("lets the options of a tmpfs replace the default ones", () => {
    const mount = Mount.fromPartial({
      type: "tmpfs",
      target: "/t",
      tmpfsSizeBytes: 4096,
      tmpfsOptions: "exec,mode=755",
    });
    expect(ociConfig(spec({ mounts: [mount] }), root, host).mounts.at(-1)?.options).to.deep.equal([
      "nosuid",
      "nodev",
      "mode=1777",
      "size=4096",
      "exec",
      "mode=755",
    ]);
  });

  it("sorts mounts by depth, and lets a user's mount replace a default one", () => {
    const mount = (target: string) => Mount.fromPartial({ type: "bind", source: "/s", target, readOnly: true });
    const mounts = [mount("/a/b"), mount("/a"), mount("/dev/shm")];
    const config = ociConfig(spec({ mounts }), root, host);
    const targets = config.mounts.map((m) => m.destination);
    expect(targets.indexOf("/a")).to.be.below(targets.indexOf("/a/b"));
    expect(config.mounts.filter((m) => m.destination === "/dev/shm")).to.deep.equal([
      { destination: "/dev/shm", type: "bind", source: "/s", options: ["rbind", "rprivate", "ro", "rro"] },
    ]);
  });

  it("runs the process below an init on request", () => {
    const config = ociConfig(spec({ init: true }), root, host);
    expect(config.process.args).to.deep.equal(["/sbin/docker-init", "--", "a", "b"]);
    expect(config.mounts.find((m) => m.destination === "/sbin/docker-init")?.source).to.equal("/usr/bin/tini");
  });

  it("adds defaults to the environment unless the spec sets them", () => {
    expect(ociConfig(spec({ env: ["PATH=/x", "HOME="] }), web, host).process.env).to.deep.equal([
      "HOSTNAME=h",
      "PATH=/x",
      "HOME=/srv",
    ]);
    const [path, ...others] = ociConfig(spec({ tty: true }), web, host).process.env;
    expect(path).to.match(/^PATH=\/usr\/local\/sbin:/);
    expect(others).to.deep.equal(["HOSTNAME=h", "TERM=xterm", "HOME=/srv"]);
  });
});

describe("execProcess", () => {
  const container = ociConfig(spec({ env: ["A=1", "B=1"] }), root, host).process;
  it("inherits what the caller does not change", () => {
    const change = { args: ["x"], env: ["B=2"], cwd: undefined, tty: false };
    const process = execProcess(container, change, undefined, undefined);
    expect(process).to.deep.include({
      args: ["x"],
      cwd: "/",
      user: container.user,
      capabilities: container.capabilities,
    });
    expect(process.env.filter((e) => /^[AB]=/.test(e))).to.deep.equal(["A=1", "B=2"]);
  });
  it("gives a privileged command all capabilities of the agent, but only to root", () => {
    const change = { args: ["x"], env: [], cwd: undefined, tty: false, capabilities: ALL_CAPABILITIES };
    expect(execProcess(container, change, undefined, undefined).capabilities.effective).to.deep.equal(ALL_CAPABILITIES);
    expect(execProcess(container, change, web, undefined).capabilities).to.deep.equal({
      bounding: ALL_CAPABILITIES,
      effective: [],
      permitted: [],
    });
  });
  it("sets HOME with the user and TERM with the terminal", () => {
    const change = { args: ["x"], env: [], cwd: "/t", tty: true };
    const process = execProcess(container, change, web, { columns: 9, rows: 8 });
    expect(process).to.deep.include({ cwd: "/t", terminal: true, consoleSize: { height: 8, width: 9 } });
    expect(process.user).to.deep.equal({ uid: 33, gid: 34, additionalGids: [34, 50] });
    expect(process.env).to.include("HOME=/srv").and.include("TERM=xterm").and.not.include("HOME=/root");
    expect(process.capabilities.effective).to.deep.equal([]);
  });
});
