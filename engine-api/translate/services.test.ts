import { expect } from "chai";
import { serviceFromDocker, serviceSpecToDocker, serviceToDocker } from "#engine-api/translate/services.ts";
import { taskToDocker } from "#engine-api/translate/tasks.ts";
import { Network, Service, ServiceMode, Task, TaskState, UpdateState } from "#proto/gen/types.ts";
import { containerId } from "#proto/model/container-id.ts";
import { checkServiceSpec } from "#specs/service.ts";

/** What `docker service create` with a network, a secret, a config and a port sends (20.10.24). */
const CLI = {
  Name: "web",
  Labels: {},
  TaskTemplate: {
    ContainerSpec: {
      Image: "localhost/web:1",
      Init: false,
      DNSConfig: {},
      Secrets: [{ File: { Name: "s1", UID: "0", GID: "0", Mode: 292 }, SecretID: "ksgcazff", SecretName: "s1" }],
      Configs: [{ File: { Name: "/c1", UID: "0", GID: "0", Mode: 292 }, ConfigID: "r2zpp7ig", ConfigName: "c1" }],
    },
    Resources: { Limits: {}, Reservations: {} },
    Placement: {},
    Networks: [{ Target: "2pseyh7wpppsai6ftr5n95fzc" }],
    ForceUpdate: 0,
  },
  Mode: { Replicated: { Replicas: 2 } },
  EndpointSpec: {
    Mode: "vip",
    Ports: [{ Protocol: "tcp", TargetPort: 80, PublishedPort: 8081, PublishMode: "ingress" }],
  },
};

/** The defaults that the managers store. */
const DEFAULTS = {
  RestartPolicy: { Condition: "any", Delay: 5e9, MaxAttempts: 0, Window: 0 },
  UpdateConfig: { Parallelism: 1, Monitor: 5e9, MaxFailureRatio: 0, Order: "" },
};

/** The spec as it is shown after it was stored. */
const stored = (body: object): Record<string, never> =>
  serviceSpecToDocker(checkServiceSpec(serviceFromDocker(body as Record<string, unknown>))) as Record<string, never>;

describe("services for Docker's clients", () => {
  it("are shown as they were created, with the defaults", () => {
    const { TaskTemplate, ...rest } = CLI;
    const container = { ...TaskTemplate.ContainerSpec, StopGracePeriod: 1e10, Isolation: "default" };
    expect(stored(CLI)).to.deep.equal({
      ...rest,
      TaskTemplate: {
        ...TaskTemplate,
        ContainerSpec: container,
        RestartPolicy: DEFAULTS.RestartPolicy,
        Runtime: "container",
      },
      UpdateConfig: DEFAULTS.UpdateConfig,
      RollbackConfig: DEFAULTS.UpdateConfig,
    });
  });

  it("keep every field", () => {
    const container = {
      Image: "localhost/tools:1",
      Labels: { a: "b" },
      Command: ["sh"],
      Args: ["-c", "sleep 99"],
      Hostname: "box",
      Env: ["A=1", "B=x=y"],
      Dir: "/tmp",
      User: "nobody",
      Groups: ["100"],
      TTY: true,
      OpenStdin: true,
      ReadOnly: true,
      StopSignal: "SIGINT",
      StopGracePeriod: 3e9,
      Mounts: [
        { Type: "volume", Source: "data", Target: "/data", VolumeOptions: { NoCopy: true, Labels: { x: "y" } } },
        { Type: "image", Source: "web:1", Target: "/web", ImageOptions: { Subpath: "srv" } },
        { Type: "bind", Source: "/srv", Target: "/srv", ReadOnly: true, BindOptions: { Propagation: "rslave" } },
        { Type: "tmpfs", Target: "/run", TmpfsOptions: { SizeBytes: 1_000_000, Mode: 0o1770 } },
      ],
      Healthcheck: { Test: ["CMD", "true"], Interval: 1e9, Timeout: 2e9, Retries: 3, StartPeriod: 4e9 },
      Hosts: ["192.0.2.1 one", "fd00::1 two"],
      DNSConfig: { Nameservers: ["192.0.2.53"], Search: ["example.org"], Options: ["ndots:2"] },
      Privileges: { NoNewPrivileges: true },
      OomScoreAdj: 100,
      Sysctls: { "net.ipv4.ip_nonlocal_bind": "1" },
      CapabilityAdd: ["CAP_NET_ADMIN"],
      CapabilityDrop: ["CAP_NET_RAW"],
      Ulimits: [{ Name: "nofile", Soft: 100, Hard: 200 }],
      Init: true,
      Isolation: "default",
    };
    const template = {
      ContainerSpec: container,
      Resources: {
        Limits: { NanoCPUs: 5e8, MemoryBytes: 1e8, Pids: 50 },
        Reservations: {
          NanoCPUs: 1e8,
          MemoryBytes: 1e7,
          GenericResources: [{ DiscreteResourceSpec: { Kind: "gpu", Value: 2 } }],
        },
      },
      RestartPolicy: { Condition: "on-failure", Delay: 1e9 + 5, MaxAttempts: 2, Window: 3e9 },
      Placement: {
        Constraints: ["node.role==worker"],
        Preferences: [{ Spread: { SpreadDescriptor: "node.labels.dc" } }],
        MaxReplicas: 2,
      },
      Networks: [{ Target: "back", Aliases: ["db"] }],
      LogDriver: { Name: "json-file", Options: { "max-size": "1m" } },
      ForceUpdate: 3,
      Runtime: "container",
    };
    const update = { Parallelism: 2, Delay: 5, FailureAction: "rollback", Monitor: 2e9, MaxFailureRatio: 0.5 };
    const spec = {
      Name: "all",
      Labels: { k: "v" },
      TaskTemplate: template,
      Mode: { Replicated: { Replicas: 2 } },
      UpdateConfig: { ...update, Order: "start-first" },
      RollbackConfig: { ...update, FailureAction: "continue", Order: "stop-first" },
      EndpointSpec: { Mode: "dnsrr", Ports: [{ Protocol: "udp", TargetPort: 53, PublishMode: "host" }] },
    };
    expect(stored(spec)).to.deep.equal(spec);
  });

  it("accept a time in nanoseconds that forces an update", () => {
    const forced = (ForceUpdate: number) =>
      stored({ Name: "a", TaskTemplate: { ContainerSpec: { Image: "a" }, ForceUpdate } });
    expect(forced(1_798_236_991e9)).to.not.deep.equal(forced(1_798_236_992e9));
  });

  it("have one of four modes, whose names ignore the case", () => {
    const modeOf = (mode: object) => {
      const { serviceMode, replicas, maxConcurrent } = serviceFromDocker({ ...CLI, Mode: mode });
      return [serviceMode, replicas, maxConcurrent];
    };
    expect(modeOf({ replicated: { Replicas: 3 } })).to.deep.equal([ServiceMode.REPLICATED, 3, 0]);
    expect(modeOf({ Replicated: {} })).to.deep.equal([ServiceMode.REPLICATED, 1, 0]);
    expect(modeOf({ Replicated: { Replicas: 0 } })).to.deep.equal([ServiceMode.REPLICATED, 0, 0]);
    expect(modeOf({ global: {} })).to.deep.equal([ServiceMode.GLOBAL, 0, 0]);
    const job = { MaxConcurrent: 2, TotalCompletions: 5 };
    expect(modeOf({ ReplicatedJob: job })).to.deep.equal([ServiceMode.REPLICATED_JOB, 5, 2]);
    expect(modeOf({ GlobalJob: {} })).to.deep.equal([ServiceMode.GLOBAL_JOB, 0, 0]);
    const { Mode } = stored({ ...CLI, Mode: { ReplicatedJob: job }, EndpointSpec: {} });
    expect(Mode).to.deep.equal({ ReplicatedJob: job });
  });

  it("are refused with the field that is wrong", () => {
    const wrong = { ...CLI, UpdateConfig: { FailureAction: "explode" } };
    expect(() => serviceFromDocker(wrong)).to.throw('UpdateConfig.FailureAction: there is no "explode". Use pause,');
  });

  const network = Network.fromPartial({
    id: "n1",
    spec: { annotations: { name: "back" }, driver: "overlay" },
    subnets: [
      { subnet: "10.0.0.0/29", gateway: "10.0.0.1" },
      { subnet: "10.0.1.0/24", gateway: "10.0.1.1" },
    ],
  });
  const networks = new Map([["n1", network]]);

  it("have virtual IPs with a prefix length, ports and the state of the update", () => {
    const service = Service.fromPartial({
      id: "s1",
      meta: { version: 7, createdAt: 1_000, updatedAt: 2_000 },
      spec: checkServiceSpec(serviceFromDocker(CLI)),
      vips: [{ networkId: "n1", ipv4: "10.0.1.5" }],
      ports: [{ protocol: 1, target: 80, published: 30_000, mode: 1 }],
      updateStatus: { state: UpdateState.UPDATE_PAUSED, startedAt: 3_000, completedAt: 4_000, message: "failed" },
    });
    expect(serviceToDocker(service, networks)).to.deep.include({
      ID: "s1",
      Version: { Index: 7 },
      CreatedAt: "1970-01-01T00:00:01.000Z",
      UpdatedAt: "1970-01-01T00:00:02.000Z",
      Endpoint: {
        Spec: CLI.EndpointSpec,
        Ports: [{ Protocol: "tcp", TargetPort: 80, PublishedPort: 30_000, PublishMode: "ingress" }],
        VirtualIPs: [{ NetworkID: "n1", Addr: "10.0.1.5/24" }],
      },
      UpdateStatus: {
        State: "paused",
        StartedAt: "1970-01-01T00:00:03.000Z",
        CompletedAt: "1970-01-01T00:00:04.000Z",
        Message: "failed",
      },
    });
  });

  it("have tasks with a container, and the names of its networks", () => {
    const task = Task.fromPartial({
      id: "t1",
      serviceId: "s1",
      slot: 2,
      nodeId: "node1",
      status: {
        state: TaskState.TASK_FAILED,
        at: 5_000,
        message: "started",
        error: "exit code 3",
        exitCode: 3,
        pid: 9,
      },
      desiredState: TaskState.TASK_SHUTDOWN,
      attachments: [{ networkId: "n1", ipv4: "10.0.1.6/24" }],
    });
    const shown = taskToDocker(task, networks) as Record<string, never>;
    expect(shown).to.deep.include({ ServiceID: "s1", Slot: 2, NodeID: "node1", DesiredState: "shutdown" });
    expect(shown.Status).to.deep.equal({
      Timestamp: "1970-01-01T00:00:05.000Z",
      State: "failed",
      Message: "started",
      Err: "exit code 3",
      ContainerStatus: { ContainerID: containerId("t1"), PID: 9, ExitCode: 3 },
      PortStatus: {},
    });
    const [attachment] = shown.NetworksAttachments as unknown as {
      Addresses: string[];
      Network: { Spec: { Name: string } };
    }[];
    expect([attachment?.Addresses, attachment?.Network.Spec.Name]).to.deep.equal([["10.0.1.6/24"], "back"]);
  });
});
