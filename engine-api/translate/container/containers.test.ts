import { expect } from "chai";
import { answerProblems } from "#engine-api/testing/specification.ts";
import { createRequest } from "#engine-api/translate/container/create.ts";
import { filterContainers, isListed } from "#engine-api/translate/container/filters.ts";
import { containerInspect } from "#engine-api/translate/container/inspect.ts";
import { statusText } from "#engine-api/translate/container/state.ts";
import { containerSummary, type Surroundings } from "#engine-api/translate/container/summary.ts";
import { fieldsOf } from "#engine-api/translate/fields.ts";
import { HealthState, Network, PortMode, PortProtocol, Task, TaskState } from "#proto/gen/types.ts";
import { AUTO_REMOVE_LABEL, containerState } from "#proto/model/container.ts";
import { containerId, isIdPrefix, taskIdOf } from "#proto/model/container-id.ts";

const NOW = 1_797_522_000_000;
const { TASK_COMPLETE, TASK_FAILED, TASK_READY, TASK_REJECTED, TASK_RUNNING, TASK_SHUTDOWN, TASK_STARTING } = TaskState;

const bridge = Network.fromPartial({
  id: "n1",
  spec: { annotations: { name: "bridge" }, driver: "bridge" },
  subnets: [
    { subnet: "172.16.0.0/29", gateway: "172.16.0.1" },
    { subnet: "172.17.0.0/16", gateway: "172.17.0.1" },
  ],
});

/** The containers of the recordings: `docker run -d --name aa -p 8080:80 -e X=1 -l app=demo … localhost/web:1`. */
const web = Task.fromPartial({
  id: "soqj7edy61w3hdcifldmtw5ep",
  name: "aa",
  meta: { version: 1, createdAt: NOW - 12_000, updatedAt: NOW },
  nodeId: "node",
  spec: {
    container: {
      image: "localhost/web:1",
      imageDigest: "sha256:760312f430db1cd7c945bcca8501ca933952b55447c151b96c2f757fb8c88f13",
      env: { X: "1" },
      labels: { app: "demo", [AUTO_REMOVE_LABEL]: "true" },
      mounts: [
        { type: "bind", source: "/srv", target: "/data", readOnly: true },
        { type: "volume", source: "v1", target: "/v" },
        { type: "tmpfs", target: "/t", tmpfsSizeBytes: 64 },
      ],
    },
    limits: { memoryBytes: 64 << 20, nanoCpus: 5e8 },
    networks: [{ target: "n1", aliases: ["www"] }],
  },
  requestedPorts: [{ target: 80, published: 8080, protocol: PortProtocol.TCP, mode: PortMode.HOST }],
  ports: [{ target: 80, published: 8080, protocol: PortProtocol.TCP, mode: PortMode.HOST }],
  attachments: [{ networkId: "n1", ipv4: "172.17.0.2/16", mac: "02:42:ac:11:00:02", aliases: ["www"] }],
  status: { state: TASK_RUNNING, pid: 7388, startedAt: NOW - 10_000, at: NOW - 9_000 },
});

const surroundings: Surroundings = {
  networks: new Map([["n1", bridge]]),
  images: new Map([
    [
      web.spec!.container!.imageDigest,
      {
        Env: ["PATH=/bin", "X=0"],
        Entrypoint: ["/usr/sbin/nginx"],
        Cmd: ["-e", "stderr", "-g", "daemon off;"],
        ExposedPorts: { "80/tcp": {}, "80/udp": {} },
      },
    ],
  ]),
  volumes: new Map([["v1", "/var/lib/tswarm/volumes/v1/_data"]]),
  now: NOW,
};

const withStatus = (status: Parameters<typeof Task.fromPartial>[0]["status"]): Task =>
  Task.fromPartial({ ...web, status: status! });

describe("containers of the Engine API", () => {
  it("have ids that lead back to their tasks", () => {
    const id = containerId(web.id);
    expect(id).to.match(/^[0-9a-f]{64}$/);
    expect(taskIdOf(id)).to.equal(web.id);
    for (const prefix of [id.slice(0, 12), id.slice(0, 5), "soqj"])
      expect(isIdPrefix(prefix, web.id), prefix).to.equal(true);
    for (const other of ["", "web", "736f716b"]) expect(isIdPrefix(other, web.id), other).to.equal(false);
    expect(taskIdOf(web.id)).to.equal(undefined);
  });

  const health = (state: HealthState) => ({ health: { state, results: [] } });
  const running = { state: TASK_RUNNING, startedAt: NOW - 5_000 };
  const cases: readonly [Parameters<typeof withStatus>[0], string, string][] = [
    [{ state: TASK_READY }, "created", "Created"],
    [running, "running", "Up 5 seconds"],
    [{ ...running, ...health(HealthState.HEALTH_STARTING) }, "running", "Up 5 seconds (health: starting)"],
    [{ ...running, ...health(HealthState.HEALTH_HEALTHY) }, "running", "Up 5 seconds (healthy)"],
    [{ ...running, paused: true }, "paused", "Up 5 seconds (Paused)"],
    [{ state: TASK_STARTING, startedAt: NOW - 5_000, pid: 9 }, "running", "Up 5 seconds"],
    [
      { state: TASK_READY, restarts: 2, startedAt: 1, at: NOW, exitCode: 3 },
      "restarting",
      "Restarting (3) Less than a second ago",
    ],
    [
      { state: TASK_FAILED, startedAt: 1, at: NOW - 60_000, exitCode: 137 },
      "exited",
      "Exited (137) About a minute ago",
    ],
    [{ state: TASK_COMPLETE, startedAt: 1, at: NOW - 7_200_000 }, "exited", "Exited (0) 2 hours ago"],
    [{ state: TASK_REJECTED, error: "no such program" }, "created", "Created"],
  ];
  for (const [status, state, text] of cases)
    it(`${state}: ${text}`, () => {
      const task = withStatus(status);
      expect([containerState(task), statusText(task, NOW)]).to.deep.equal([state, text]);
    });

  it("are listed as Docker does", () => {
    const summary = containerSummary(web, surroundings);
    expect(answerProblems("GET", "/containers/json", 200, [summary])).to.deep.equal([]);
    expect(summary).to.deep.include({
      Names: ["/aa"],
      Image: "localhost/web:1",
      Command: "/usr/sbin/nginx -e stderr -g 'daemon off;'",
      Created: Math.floor((NOW - 12_000) / 1_000),
      Ports: [
        { IP: "0.0.0.0", PrivatePort: 80, PublicPort: 8080, Type: "tcp" },
        { IP: "::", PrivatePort: 80, PublicPort: 8080, Type: "tcp" },
        { PrivatePort: 80, Type: "udp" },
      ],
      Labels: { app: "demo" },
      State: "running",
      Status: "Up 10 seconds",
      HostConfig: { NetworkMode: "bridge" },
    });
    expect(summary.NetworkSettings.Networks.bridge).to.deep.include({
      NetworkID: "n1",
      Gateway: "172.17.0.1",
      IPAddress: "172.17.0.2",
      IPPrefixLen: 16,
      MacAddress: "02:42:ac:11:00:02",
    });
  });

  it("show the ingress network only if they belong to a service", () => {
    const ingress = Network.fromPartial({ id: "n2", spec: { annotations: { name: "ingress" }, ingress: true } });
    const around = { ...surroundings, networks: new Map([...surroundings.networks, ["n2", ingress]]) };
    const networksOf = (serviceId: string): string[] => {
      const task = Task.fromPartial({ ...web, serviceId, attachments: [...web.attachments, { networkId: "n2" }] });
      return Object.keys(containerInspect(task, around).NetworkSettings.Networks);
    };
    expect([networksOf(""), networksOf("s1")]).to.deep.equal([["bridge"], ["bridge", "ingress"]]);
  });

  it("have OOMKilled after the kill of any of their processes", () => {
    const killed = withStatus({ state: TASK_FAILED, exitCode: 1, oomKills: { count: 1, lastAt: NOW } });
    expect([web, killed].map((task) => containerInspect(task, surroundings).State.OOMKilled)).to.deep.equal([
      false,
      true,
    ]);
  });

  it("are inspected as Docker does", () => {
    const inspect = containerInspect(web, surroundings);
    expect(answerProblems("GET", "/containers/{id}/json", 200, inspect)).to.deep.equal([]);
    expect(inspect).to.deep.include({
      Path: "/usr/sbin/nginx",
      Args: ["-e", "stderr", "-g", "daemon off;"],
      Name: "/aa",
    });
    expect(inspect.Config).to.deep.include({
      Env: ["X=1", "PATH=/bin"],
      Cmd: ["-e", "stderr", "-g", "daemon off;"],
      Entrypoint: ["/usr/sbin/nginx"],
      ExposedPorts: { "80/tcp": {}, "80/udp": {} },
    });
    const container = { sysctls: { "kernel.domainname": "example.org" } };
    const mail = Task.fromPartial({
      ...web,
      spec: { container, networks: [{ target: "n1", mac: "02:00:00:00:00:01" }] },
    });
    expect(containerInspect(mail, surroundings).Config).to.include({
      Domainname: "example.org",
      MacAddress: "02:00:00:00:00:01",
    });
    expect(inspect.HostConfig).to.deep.include({
      Binds: ["/srv:/data:ro", "v1:/v:rw"],
      Tmpfs: { "/t": "size=64" },
      PortBindings: { "80/tcp": [{ HostIp: "", HostPort: "8080" }] },
      AutoRemove: true,
      Memory: 64 << 20,
      MemorySwap: 128 << 20,
    });
    expect(inspect.NetworkSettings.Ports).to.deep.equal({
      "80/tcp": [
        { HostIp: "0.0.0.0", HostPort: "8080" },
        { HostIp: "::", HostPort: "8080" },
      ],
      "80/udp": null,
    });
  });

  it("expose the ports that clients have declared, which proxies look for", () => {
    const { exposedPorts } = createRequest("", fieldsOf({ ExposedPorts: { "9000/tcp": {} } }), {}).spec!.container!;
    const task = Task.fromPartial({ ...web, ports: [], spec: { container: { exposedPorts } } });
    const inspect = containerInspect(task, surroundings);
    expect(inspect.NetworkSettings.Ports).to.deep.equal({ "9000/tcp": null });
    expect(inspect.Config.ExposedPorts).to.have.property("9000/tcp");
    expect(containerSummary(task, surroundings).Ports).to.deep.equal([{ PrivatePort: 9000, Type: "tcp" }]);
  });

  const written: readonly [string, object][] = [
    ["Mounts", { Mounts: [{ Type: "volume", Source: "v1", Target: "/v" }] }],
    ["a tmpfs in Mounts", { Mounts: [{ Type: "tmpfs", Target: "/t", TmpfsOptions: { SizeBytes: 4096 } }] }],
    ["Binds and Tmpfs", { Binds: ["/srv:/data:ro"], Tmpfs: { "/t": "exec" } }],
    ["a tmpfs at /dev/shm", { Tmpfs: { "/dev/shm": "size=1g" } }],
    ["devices", { DeviceRequests: [{ Driver: "cdi", DeviceIDs: ["nvidia.com/gpu=all"] }] }],
  ];
  for (const [what, HostConfig] of written)
    it(`can be created again from their description: ${what}`, () => {
      // Watchtower and Portainer do this for updates.
      const { container } = createRequest("", fieldsOf({ HostConfig }), {}).spec!;
      const described = containerInspect(Task.fromPartial({ ...web, spec: { container: container! } }), surroundings);
      const again = createRequest("", fieldsOf({ HostConfig: described.HostConfig }), {}).spec!;
      expect(again.container!.mounts).to.include.deep.members(container!.mounts);
      expect(again.container!.devices).to.deep.equal(container!.devices);
    });

  for (const link of ["db", "db:db", "/db:/db", "/db:/web/db"])
    it(`describe their links as Docker does: ${link}`, () => {
      const { container } = createRequest("", fieldsOf({ HostConfig: { Links: [link] } }), {}).spec!;
      const task = Task.fromPartial({ ...web, spec: { container: container! } });
      expect(containerInspect(task, surroundings).HostConfig.Links).to.deep.equal([`/db:/${web.name}/db`]);
    });

  const runs: readonly [string, boolean, { run: number; desiredState: TaskState; status: object }][] = [
    [
      "has ended",
      false,
      { run: 1, desiredState: TASK_RUNNING, status: { run: 1, state: TASK_COMPLETE, startedAt: 1 } },
    ],
    [
      "was stopped",
      false,
      { run: 2, desiredState: TASK_SHUTDOWN, status: { run: 2, state: TASK_FAILED, startedAt: 1 } },
    ],
    ["ends before a restart", true, { run: 2, desiredState: TASK_RUNNING, status: { run: 1, state: TASK_FAILED } }],
    ["starts after a restart", true, { run: 2, desiredState: TASK_RUNNING, status: { run: 2, state: TASK_READY } }],
    ["can't start again", false, { run: 2, desiredState: TASK_RUNNING, status: { run: 2, state: TASK_REJECTED } }],
  ];
  for (const [what, expected, fields] of runs)
    it(`run or not: one that ${what}`, () => {
      const task = Task.fromPartial({ ...web, ...fields });
      expect(containerInspect(task, surroundings).State.Running).to.equal(expected);
    });

  it("show their mounts as they were written", () => {
    const host = {
      Binds: ["/a:/a:ro", "/c:/c:rw", "data:/d"],
      Mounts: [{ Type: "bind", Target: "/b" }],
      Tmpfs: { "/t": "" },
    };
    const mounts = [
      { type: "bind", source: "/a", target: "/a", readOnly: true },
      { type: "bind", source: "/b", target: "/b", readOnly: true },
      { type: "tmpfs", target: "/t" },
      { type: "bind", source: "/c", target: "/c" },
      { type: "volume", source: "data", target: "/d" },
      { type: "volume", source: "0123", target: "/e" },
    ];
    const dockerSettings = JSON.stringify({ host, unsetEnv: [], volumes: ["/e"] });
    const task = Task.fromPartial({ ...web, spec: { container: { mounts, dockerSettings } } });
    const { Config, Mounts } = containerInspect(task, surroundings);
    expect(Config.Volumes).to.deep.equal({ "/e": {} });
    expect(Mounts.map(({ Destination, Mode, RW }) => [Destination, Mode, RW])).to.deep.equal([
      ["/a", "ro", false],
      ["/b", "", false],
      ["/c", "rw", true],
      ["/d", "z", true],
      ["/e", "", true],
    ]);
  });

  it("show the id of their image when its name means another one, or none", () => {
    const { image, imageDigest } = web.spec!.container!;
    const shown = (digest: string | undefined, dockerSettings: string, serviceId = ""): string => {
      const container = { ...web.spec!.container!, dockerSettings };
      const task = { ...web, serviceId, spec: { ...web.spec!, container } };
      return containerSummary(task, { ...surroundings, namedImages: new Map([[image, digest]]) }).Image;
    };
    expect([shown("sha256:new", "{}"), shown(undefined, "{}"), shown("sha256:new", "")]).to.eql(
      Array(3).fill(imageDigest),
    );
    expect([shown(imageDigest, "{}"), shown(undefined, ""), shown("sha256:new", "", "s1")]).to.eql(
      Array(3).fill(image),
    );
  });

  it("are filtered as Docker does", () => {
    const older = Task.fromPartial({ ...web, id: "b".repeat(25), name: "older", meta: { createdAt: 1 }, ports: [] });
    const ended = withStatus({ state: TASK_FAILED, startedAt: 1, exitCode: 3 });
    const familyOf = (image: string) => (image === "web" ? [web.spec!.container!.imageDigest] : undefined);
    const select = (name: string, ...values: string[]): string =>
      filterContainers([web, older, { ...ended, name: "ended" }], new Map([[name, values]]), {
        networks: surroundings.networks,
        images: new Map([
          [web.spec!.container!.imageDigest, { Labels: { vendor: "x" }, ExposedPorts: { "90/tcp": {} } }],
        ]),
        familyOf,
        find: () => web,
      })
        .map((task) => task.name)
        .join(" ");
    const table: readonly [string, string[], string][] = [
      ["ancestor", ["web"], "aa older ended"],
      ["ancestor", ["localhost/web:1"], "aa older ended"],
      ["ancestor", ["other"], ""],
      ["before", ["aa"], "older"],
      ["since", ["aa"], ""],
      ["exited", ["3"], "ended"],
      ["expose", ["80"], "aa ended"],
      ["expose", ["80/udp"], ""],
      ["expose", ["90"], "aa older ended"],
      ["label", ["vendor=x"], "aa older ended"],
      ["network", ["n"], "aa older ended"],
      ["publish", ["8000-8090/tcp"], "aa ended"],
      ["health", ["none"], "aa older ended"],
      ["id", [containerId(older.id).slice(0, 12)], "older"],
      ["is-task", ["true"], ""],
      ["label", ["app"], "aa older ended"],
      ["label", ["app=demo", "x"], ""],
      ["name", ["^/old"], "older"],
      ["name", ["^old"], "older"],
      ["name", ["aa", "end"], "aa ended"],
      ["network", ["bridge"], "aa older ended"],
      ["network", ["n1"], "aa older ended"],
      ["status", ["exited"], "ended"],
      ["volume", ["v1"], "aa older ended"],
      ["volume", ["/data"], "aa older ended"],
    ];
    for (const [name, values, expected] of table)
      expect(select(name, ...values), `${name}=${values.join()}`).to.equal(expected);
    for (const [name, value] of [
      ["status", "up"],
      ["health", "ok"],
      ["exited", "x"],
      ["publish", "http"],
    ] as const)
      expect(() => select(name, value), name).to.throw(/invalid/i);
    expect([
      isListed(web, new Map()),
      isListed(ended, new Map()),
      isListed(ended, new Map([["status", []]])),
    ]).to.deep.equal([true, false, true]);
  });
});
