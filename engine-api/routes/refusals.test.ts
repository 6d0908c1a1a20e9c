// Sends requests that the real validation refuses, through the HTTP server to a manager in this process.
import { once } from "node:events";
import type { Server } from "node:http";
import type { AddressInfo } from "node:net";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { allocate } from "#control-plane/allocator/allocate.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import type { Api, Route } from "#engine-api/http/route.ts";
import { createEngineServer } from "#engine-api/http/server.ts";
import { ROUTES } from "#engine-api/routes/routes.ts";
import { requireName } from "#node-agent/storage/images/reference.ts";
import { checkVolumeName } from "#node-agent/storage/volumes/volume-folder.ts";
import { ControlDefinition, RunContainerRequest } from "#proto/gen/control.ts";
import { InfoResponse } from "#proto/gen/node.ts";
import { TaskState } from "#proto/gen/types.ts";
import { createClient } from "#proto/rpc/client.ts";

type Request = readonly [line: string, body?: object];

const Image = "localhost/web:1";
const container = (HostConfig: object, config: object = {}): Request => [
  "POST /containers/create",
  { Image, ...config, HostConfig },
];
const mount = (more: object) => container({ Mounts: [{ Type: "volume", Source: "data", Target: "/a", ...more }] });
const volumeOptions = (Options: object) => mount({ VolumeOptions: { DriverConfig: { Options } } });
const joining = (host: object, config = {}) => container({ NetworkMode: "container:db", ...host }, config);
const spec = (more: object, settings: object = {}) => ({
  Name: "new",
  TaskTemplate: { ContainerSpec: { Image, ...settings } },
  ...more,
});
const service = (more: object, settings = {}): Request => ["POST /services/create", spec(more, settings)];
const update = (object: string, body: object, query = ""): Request => [
  `POST /${object}/update?version=NOW${query}`,
  body,
];
const network = (more: object): Request => ["POST /networks/create", { Name: "new", Driver: "overlay", ...more }];
const connect = (name: string, Container: string): Request => [`POST /networks/${name}/connect`, { Container }];
const endpoint = (IPAMConfig: object) =>
  container({ NetworkMode: "back" }, { NetworkingConfig: { EndpointsConfig: { back: { IPAMConfig } } } });
const secrets = (SecretName: string) => ({ Secrets: [{ SecretName, File: { Name: "s" } }] });
const configs = (ConfigName: string) => ({ Configs: [{ ConfigName, File: { Name: "c" } }] });
const Ports = [{ TargetPort: 80, PublishedPort: 8080 }];
const IPAM = { Config: [{ Subnet: "10.77.0.0/24" }] };
const KEY = { Name: "key", Data: "YQ==" };
const TMPFS = { Type: "tmpfs", Target: "/a" };

/** Words that end with a colon are followed by tswarm's own message. Others are the whole message. */
const REFUSALS: readonly (readonly [status: number, words: string, request: Request])[] = [
  [400, "invalid IPC mode: container", container({ IpcMode: "container" })],
  [400, "invalid PID mode: x", container({ PidMode: "x" })],
  [400, "invalid UTS mode: private", container({ UTSMode: "private" })],
  [
    400,
    "invalid Annotations: the empty string is not permitted as an annotation key",
    container({ Annotations: { "": "a" } }),
  ],
  [400, "invalid reference format: repository name must be lowercase:", container({}, { Image: "team/Web:1" })],
  [400, "invalid reference format:", container({}, { Image: "web::" })],
  [400, "ContainerSpec: image reference must be provided:", service({}, { Image: "" })],
  [400, "ContainerSpec: duplicate mount point: /a:", service({}, { Mounts: [TMPFS, TMPFS] })],
  [
    400,
    "EndpointSpec: port published with ingress mode can't be used with dnsrr mode:",
    service({ EndpointSpec: { Mode: "dnsrr", Ports } }),
  ],
  [400, "name must be valid as a DNS name component:", service({ Name: "a..b" })],
  [400, "invalid name:", ["POST /secrets/create", { ...KEY, Name: "a b" }]],
  [409, "secret key already exists:", ["POST /secrets/create", KEY]],
  [409, "config key already exists:", ["POST /configs/create", KEY]],
  [400, "invalid service version:", ["POST /services/web/update", spec({})]],
  [400, "bad parameter: path cannot be empty:", ["GET /containers/db/archive"]],
  [400, "invalid filter: 'role'='x':", ['GET /nodes?filters={"role":["x"]}']],
  [400, "unknown or invalid runtime name: kata:", container({ Runtime: "kata" })],
  [400, `Invalid isolation: "hyperv" - linux only supports 'default':`, container({ Isolation: "hyperv" })],
  [400, 'invalid --security-opt 1: "x":', container({ SecurityOpt: ["x"] })],
  [400, 'invalid --security-opt 2: "x=y":', container({ SecurityOpt: ["x=y"] })],
  [
    400,
    'invalid mount config for type "bind": invalid propagation mode: x:',
    mount({ Type: "bind", Source: "/srv", BindOptions: { Propagation: "x" } }),
  ],
  [400, 'bad format for add-host: "a":', container({ ExtraHosts: ["a"] })],
  [400, 'invalid IP address in add-host: "b":', container({ ExtraHosts: ["a:b"] })],
  [
    400,
    "conflicting options: custom host-to-IP mapping and the network mode:",
    joining({ ExtraHosts: ["a:10.0.0.1"] }),
  ],
  [400, "conflicting options: hostname and the network mode:", joining({}, { Hostname: "h" })],
  [400, "conflicting options: dns and the network mode:", joining({ Dns: ["10.0.0.1"] })],
  [
    400,
    "conflicting options: port publishing and the container type network mode:",
    joining({ PortBindings: { "80/tcp": [{ HostPort: "81" }] } }, { ExposedPorts: { "80/tcp": {} } }),
  ],
  [
    400,
    "container sharing network namespace with another container or host cannot be connected to any other network:",
    connect("back", "sidecar"),
  ],
  [400, "Minimum memory limit allowed is 6MB:", container({ Memory: 1_000 })],
  [
    400,
    "Minimum memoryswap limit should be larger than memory limit:",
    container({ Memory: 64 << 20, MemorySwap: 32 << 20 }),
  ],
  [400, "You should always set the Memory limit when using Memoryswap limit:", container({ MemorySwap: 32 << 20 })],
  [400, "invalid value: 101, valid memory swappiness range is 0-100:", container({ MemorySwappiness: 101 })],
  [400, "Invalid value 1,, for cpuset cpus:", container({ CpusetCpus: "1,," })],
  [400, "Invalid value x for cpuset mems:", container({ CpusetMems: "x" })],
  [400, "invalid cgroup namespace mode: none:", container({ CgroupnsMode: "none" })],
  [400, "Invalid value -2000, range for oom score adj is [-1000, 1000]:", container({ OomScoreAdj: -2_000 })],
  [400, 'invalid CapAdd: unknown capability: "CAP_FLY":', container({ CapAdd: ["FLY"] })],
  [400, 'invalid CapDrop: unknown capability: "CAP_FLY":', container({ CapDrop: ["CAP_FLY"] })],
  [
    400,
    "the working directory 'tmp' is invalid, it needs to be an absolute path:",
    container({}, { WorkingDir: "tmp" }),
  ],
  [400, "invalid signal: HALT:", container({}, { StopSignal: "HALT" })],
  [400, "invalid MAC address x:", container({}, { MacAddress: "x" })],
  [400, "unknown log opt 'a.b' for json-file log driver:", container({ LogConfig: { Config: { "a.b": "1" } } })],
  [400, 'invalid mount config for type "tmpfs": field Source must not be specified:', mount({ Type: "tmpfs" })],
  [400, 'invalid option: "x":', volumeOptions({ x: "1" })],
  [400, 'missing required option: "device":', volumeOptions({ type: "nfs" })],
  [
    400,
    'create a b: "a b" includes invalid characters for a local volume name:',
    ["POST /volumes/create", { Name: "a b" }],
  ],
  [404, 'plugin "weave" not found:', network({ Driver: "weave" })],
  [404, 'plugin "x" not found:', network({ IPAM: { Driver: "x" } })],
  [404, "network gone not found:", service({ Networks: [{ Target: "gone" }] })],
  [403, "Ingress network can only be global scope network:", network({ Driver: "bridge", Ingress: true })],
  [
    400,
    "Invalid address 10.1.0.1: It does not belong to any of this network's subnets:",
    endpoint({ IPv4Address: "10.1.0.1" }),
  ],
  [
    400,
    "container cannot be connected to multiple networks with one of the networks in private (none) mode:",
    connect("none", "db"),
  ],
  [400, "container cannot be disconnected from host network or connected to host network:", connect("host", "db")],
  [403, "endpoint with name db already exists in network back:", connect("back", "db")],
  [409, "name conflicts with an existing object: service web already exists:", service({ Name: "web" })],
  [400, "only updates to Labels are allowed:", update("secrets/key", { Name: "other" })],
  [400, "only updates to Labels are allowed:", update("configs/key", { ...KEY, Data: "Yg==" })],
  [400, "secret not found: gone:", service({}, secrets("gone"))],
  [400, "config not found: gone:", service({}, configs("gone"))],
  [400, "secret 'key' is in use by the following service: web:", ["DELETE /secrets/key"]],
  [400, "config 'key' is in use by the following service: web:", ["DELETE /configs/key"]],
  [400, "port '8080' is already in use by service 'web':", service({ EndpointSpec: { Ports } })],
  [400, "service does not have a previous spec:", update("services/web", spec({}), "&rollback=previous")],
  [
    400,
    "attempting to demote the last manager of the swarm:",
    update("nodes/m1", { Role: "worker", Availability: "active" }),
  ],
  [400, "node alpha is a cluster manager and is a member of the raft cluster:", ["DELETE /nodes/m1"]],
  [403, 'only one instance of "host" network is allowed:', network({ Driver: "host" })],
  [403, "Pool overlaps with other one on this address space:", network({ IPAM })],
  [501, "renaming services is not supported:", update("services/web", spec({}))],
  [501, "service mode change is not allowed:", update("services/web", spec({ Name: "web", Mode: { Global: {} } }))],
];

describe("refusals for Docker's clients", () => {
  let manager: TestManager;
  let server: Server;
  let change = (error: TswarmError): TswarmError => error;
  const rethrow = (error: unknown): never => {
    throw change(TswarmError.from(error));
  };
  /** Applies `change` to the errors of unary calls, before a route sees them. */
  const changing = (client: Record<string, (...args: never[]) => unknown>) =>
    new Proxy(client, {
      get:
        (_, name: string) =>
        (...args: never[]) => {
          const result = client[name]!(...args);
          return result instanceof Promise ? result.catch(rethrow) : result;
        },
    });
  const send = async ([line, body]: Request) => {
    const [method, path] = line.split(" ");
    let url = `http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`;
    if (url.includes("NOW"))
      url = url.replace("NOW", (await (await fetch(url.split("/update")[0]!)).json()).Version.Index);
    const response = await fetch(url, {
      method,
      body: JSON.stringify(body),
      headers: { "Content-Type": "application/json" },
    });
    return { status: response.status, message: JSON.parse((await response.text()) || "{}").message as string };
  };

  before(async () => {
    manager = await startTestManager();
    const { replicated } = manager;
    const control = createClient(ControlDefinition, manager.dial(await manager.identity("m1", "manager")));
    const local = {
      info: async () => InfoResponse.fromPartial({ state: "active", nodeId: "m1", dataDir: "/data" }),
      inspectImage: async ({ ref }: { ref: string }) => ({
        digest: "sha256:1",
        names: [requireName("image", ref)],
        config: '{"config": {"Cmd": ["serve"]}}',
      }),
      createVolume: async ({ name }: { name: string }) => checkVolumeName(name),
      listContainers: async ({ ref }: { ref: string }) => ({
        tasks: replicated.state.containersByName(ref),
        networks: [],
      }),
      removeVolume: async () => ({}),
      listVolumes: async () => ({ volumes: [] }),
    };
    const api = { control: changing(control), local: changing(local), events: { add() {} } } as Api;
    const routes = ROUTES.map(
      (route): Route => ({ ...route, handle: (call) => Promise.try(route.handle, call, api).catch(rethrow) }),
    );
    server = createEngineServer({ api, routes, isReadOnly: false, logger: silentLogger });
    await once(server.listen(0, "127.0.0.1"), "listening");
    const allocateAll = () => replicated.write((tx, ctx) => allocate(tx, ctx));
    await allocateAll();
    for (const request of [
      network({ Name: "back", Attachable: true, IPAM }),
      ["POST /secrets/create", KEY],
      ["POST /configs/create", KEY],
      service({ Name: "web", EndpointSpec: { Ports } }, { ...secrets("key"), ...configs("key") }),
    ] as const)
      expect(await send(request)).to.deep.equal({ status: 201, message: undefined });
    for (const [name, target] of [
      ["db", "back"],
      ["sidecar", "container:db"],
    ]) {
      const request = { name, node: "m1", spec: { container: { image: Image }, networks: [{ target }] } };
      const { id } = (await control.runContainer(RunContainerRequest.fromPartial(request))).task!;
      await allocateAll();
      await replicated.write((tx) => {
        const task = tx.get("task", id)!;
        tx.put("task", { ...task, nodeId: "m1", status: { ...task.status!, state: TaskState.TASK_RUNNING } });
      });
    }
  });
  afterEach(() => {
    change = (error) => error;
  });
  after(() => {
    server.close();
    server.closeAllConnections();
    manager.close();
  });

  const expectRefusal = async ([status, words, request]: (typeof REFUSALS)[number]): Promise<void> => {
    const { status: answered, message } = await send(request);
    const start = words.endsWith(":") ? message?.slice(0, words.length) : message;
    expect([answered, start], message).to.deep.equal([status, words]);
  };

  for (const refusal of REFUSALS) it(`${refusal[0]} ${refusal[1]}`, () => expectRefusal(refusal));

  it("are the same when all texts are reworded", async () => {
    change = (error) => {
      if (error.issues.length === 0) return error;
      const issues = error.issues.map((issue) => ({ ...issue, reason: "other words", remedy: "Other words" }));
      return new TswarmError(error.code, "other words", { issues, info: error.info });
    };
    for (const refusal of REFUSALS) await expectRefusal(refusal);
    expect((await send(container({ Memory: 1_000 }))).message).to.contain("Memory: other words");
  });
});
