import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { createRequest } from "#engine-api/translate/container/create.ts";
import { inDockerWords } from "#engine-api/translate/docker-words.ts";
import { fieldsOf } from "#engine-api/translate/fields.ts";
import { ServiceSpec } from "#proto/gen/types.ts";
import { checkServiceSpec } from "#specs/service.ts";

/** The message that a client gets for a container with these settings. */
const refusal = (HostConfig: object, config: object = {}): string => {
  try {
    const { spec: task } = createRequest("web", fieldsOf({ Image: "web", ...config, HostConfig }), {});
    checkServiceSpec(ServiceSpec.fromPartial({ annotations: { name: "web" }, replicas: 1, task }), "container");
    return "accepted";
  } catch (error) {
    return inDockerWords(TswarmError.from(error)).message;
  }
};

const mount = (settings: object) => ({ Mounts: [{ Type: "volume", Source: "data", Target: "/a", ...settings }] });
const driver = (DriverConfig: object) => mount({ VolumeOptions: { DriverConfig } });

describe("errors for Docker's clients", () => {
  const table: readonly [words: string, host: object, config?: object][] = [
    ["Minimum memory limit allowed is 6MB", { Memory: 1_000 }],
    ["Minimum memoryswap limit", { Memory: 64 << 20, MemorySwap: 32 << 20 }],
    ["always set the Memory limit", { MemorySwap: 32 << 20 }],
    ["less than memory reservation", { Memory: 32 << 20, MemoryReservation: 64 << 20 }],
    ["invalid value: 101, valid memory swappiness", { MemorySwappiness: 101 }],
    ["Invalid value 1,, for cpuset cpus", { CpusetCpus: "1,," }],
    ["Invalid value x for cpuset mems", { CpusetMems: "x" }],
    ["Nano CPUs and CPU Quota cannot both be set", { NanoCpus: 1e9, CpuQuota: 5_000 }],
    ["CPU cfs period can not be less", { CpuPeriod: 10 }],
    ["CPU cfs quota can not be less", { CpuQuota: 10 }],
    ["invalid IPC mode: container", { IpcMode: "container" }],
    ["invalid PID mode: container:", { PidMode: "container:" }],
    ["invalid UTS mode: private", { UTSMode: "private" }],
    ["invalid cgroup namespace mode: none", { CgroupnsMode: "none" }],
    ["Invalid value -2000, range for oom score adj", { OomScoreAdj: -2_000 }],
    ['unknown capability: "CAP_FLY"', { CapAdd: "FLY" }],
    ['invalid IP address in add-host: "b"', { ExtraHosts: ["a:b"] }],
    ["unknown log opt 'x' for json-file", { LogConfig: { Config: { x: "1" } } }],
    ["can't be used with links", { NetworkMode: "host", Links: ["db"] }],
    ["mount type unknown", mount({ Type: "disk" })],
    ["field Source must not be specified", mount({ Type: "tmpfs" })],
    ["field BindOptions must not be specified", mount({ BindOptions: {} })],
    ['invalid option: "x"', driver({ Options: { x: "1" } })],
    ['missing required option: "device"', driver({ Options: { type: "nfs" } })],
    ["flocker", driver({ Name: "flocker" })],
    ["the working directory 'tmp' is invalid", {}, { WorkingDir: "tmp" }],
    ["invalid signal: HALT", {}, { StopSignal: "HALT" }],
    ["invalid MAC address x", {}, { MacAddress: "x" }],
  ];
  for (const [words, host, config] of table) it(`say: ${words}`, () => expect(refusal(host, config)).to.contain(words));

  it("name fields as their requests do", () => {
    for (const [, host, config] of table) expect(refusal(host, config)).not.to.contain("task.");
    expect(refusal({}, { WorkingDir: "tmp" })).to.contain(": WorkingDir: tmp is");
    expect(refusal({ LogConfig: { Config: { dir: "1" } } })).to.contain(": LogConfig.Config.dir: ");
  });

  it("still say what to do", () => expect(refusal({ Memory: 1_000 })).to.contain("Use at least 6 MiB"));
});
