// The whole command against hosts in memory. test-cluster/release/install/cluster-upgrade.test.ts runs its scripts on real ones.

import { text } from "node:stream/consumers";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import { fakeControl } from "#client/testing/fake-control.ts";
import { CLUSTER, oldState } from "#control-plane/manager/recovery/testing/old-manager.ts";
import { encodeBackup } from "#control-plane/store/backup-file/format.ts";
import {
  DoctorResponse,
  GetBackupStatusResponse,
  GetClusterResponse,
  GetNodeResponse,
  GetUnlockKeyResponse,
  ListNodesResponse,
  ListServicesResponse,
  UpdateClusterResponse,
  UpdateNodeResponse,
} from "#proto/gen/control.ts";
import { InfoResponse, InspectImageResponse } from "#proto/gen/node.ts";
import { QuorumStatusResponse } from "#proto/gen/quorum.ts";
import { NodeTunnel } from "#proto/gen/tunnel.ts";
import {
  ClusterSpec,
  type DeepPartial,
  type Mount,
  Node,
  NodeRole,
  NodeState,
  Service,
  Task,
  TaskState,
} from "#proto/gen/types.ts";
import { CLUSTER_VERSION, PREVIOUS_VERSION } from "#proto/versions.ts";
import type { NodeLocal, Quorum, RemoteHost, ScriptOptions } from "#tsctl/cli.ts";
import { type CommandResult, FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

const OLD = "1.1.0";
/** The version of the fake tsctl. */
const NEW = "1.2.3";
/** A fake package contains its fields. */
const FILES = {
  "/build/tswarm_1.2.3_amd64.deb": `tswarm ${NEW} amd64`,
  "/build/tswarm_1.2.3_arm64.deb": `tswarm ${NEW} arm64`,
  "/next-amd64.deb": "tswarm 2.0.0 amd64",
  "/next-arm64.deb": "tswarm 2.0.0 arm64",
  "/0.3.0.deb": "tswarm 0.3.0+20270101004425.88d3740b amd64",
  "/0.4.0.deb": "tswarm 0.4.0+20270105123655.c957b8e4 amd64",
  "/older.deb": "tswarm 1.0.9 amd64",
  "/deploy/install.sh": "the installer",
};
const HEADER = { clusterId: CLUSTER, createdAt: 1_000, index: 10, version: OLD, raftIds: [1, 2, 3] };
const BACKUP = [...encodeBackup(HEADER, oldState().snapshot())];

class Host implements RemoteHost {
  readonly name: string;
  readonly node: Node;
  readonly #world: World;
  architecture = "amd64";
  hasPackage = true;
  isReachable = true;
  isLockedByOther = false;
  state = "active";
  freeMb = 10_000;
  /** The fields of the package that was copied last. */
  copied = "";
  accepted = "";
  hasUnnamedVolume = false;
  onRestart = (): void => {};
  /** Ends the script that holds the lock. */
  loseLock = (): void => {};

  constructor(world: World, id: string, number: number) {
    this.#world = world;
    this.name = `192.0.2.${number}`;
    this.node = Node.fromPartial({
      id,
      spec: { role: id.startsWith("m") ? NodeRole.MANAGER : NodeRole.WORKER },
      description: { hostname: id, engineVersion: OLD, clusterVersion: PREVIOUS_VERSION },
      status: { state: NodeState.NODE_READY, addr: this.name },
    });
  }

  async run(script: string, { input, onLine }: ScriptOptions = {}): Promise<string> {
    if (script.startsWith("dpkg --print")) return this.architecture;
    if (script.startsWith("dpkg-query")) return this.hasPackage ? `installed ${OLD}` : "";
    if (script.startsWith("dpkg-deb")) return text(input!);
    if (script.startsWith("df")) return `Avail Mounted on\n${this.freeMb} /\n${this.freeMb} /`;
    if (script.startsWith("if cat")) this.copied = await text(input!);
    if (script.startsWith("rm -f")) this.copied = "";
    if (script.startsWith("cat >")) this.accepted = await text(input!);
    if (script.includes(".accepted")) return this.accepted;
    if (script.includes("tsctl-upgrade")) {
      onLine!(this.isLockedByOther ? "busy" : "locked");
      if (!this.isLockedByOther) await new Promise<void>((resolve) => Object.assign(this, { loseLock: resolve }));
    }
    if (script.includes("--check-downgrade")) {
      if (this.hasUnnamedVolume) throw new TswarmError("internal", "0.4.0 would start replicas without their files");
    } else if (script.includes("sh -s")) {
      this.#world.log.push(this.node.id);
      this.node.description!.engineVersion = this.copied.split(" ")[1]!;
      this.onRestart();
    }
    return "";
  }

  async local(): Promise<NodeLocal> {
    const { id: nodeId, spec, description } = this.node;
    const info: NodeLocal["info"] = async () =>
      InfoResponse.fromPartial({
        nodeId,
        role: spec!.role,
        description,
        state: this.state,
        version: description!.engineVersion,
      });
    const inspectImage: NodeLocal["inspectImage"] = async ({ ref }) => {
      const Volumes = ref === "postgres" ? { "/var/lib/postgresql/data/": {}, "/tmp": {} } : null;
      return InspectImageResponse.fromPartial({ config: JSON.stringify({ config: { Volumes } }) });
    };
    return { info, inspectImage } as NodeLocal;
  }

  async control(): Promise<Control> {
    return fakeControl(this.#world.control);
  }

  async close(): Promise<void> {
    this.#world.open--;
    this.loseLock();
  }
}

/** Three managers and a worker. */
class World {
  readonly hosts = ["m1", "m2", "m3", "w1"].map((id, i) => new Host(this, id, i + 1));
  /** "backup", and the nodes whose agents were restarted. */
  readonly log: string[] = [];
  readonly saved = new Map<string, Uint8Array>();
  readonly services: Service[] = [];
  readonly tasks: Task[] = [];
  leader = "m1";
  requiredVersion = 0;
  spec = ClusterSpec.fromPartial({});
  isTunnelPortOpen = true;
  isBackupPasswordExposed = false;
  repositoryState = "ok";
  /** What the agents of the new version find in their firewalls. */
  findings: object[] = [];
  backup = BACKUP;
  /** The number of calls that fail from now on. */
  outage = 0;
  /** The number of open SSH connections. */
  open = 0;
  interrupt = new AbortController();

  readonly control: Partial<Control> = {
    listNodes: async () => ListNodesResponse.fromPartial({ nodes: this.hosts.map(({ node }) => ({ node })) }),
    getNode: async ({ ref }) => GetNodeResponse.fromPartial({ node: { node: this.host(ref).node } }),
    listServices: async () =>
      ListServicesResponse.fromPartial({ services: this.services.map((service) => ({ service })) }),
    listTasks: async () => ({ tasks: this.tasks }),
    getUnlockKey: async () => GetUnlockKeyResponse.fromPartial({}),
    getCluster: async () => GetClusterResponse.fromPartial({ view: { cluster: { meta: {}, spec: this.spec } } }),
    updateCluster: async ({ spec }) => {
      this.spec = spec!;
      return UpdateClusterResponse.fromPartial({});
    },
    updateNode: async ({ id, spec }) => {
      const link = NodeTunnel.fromPartial({ port: 4793, hasConnected: this.isTunnelPortOpen });
      Object.assign(this.host(id).node, { spec, tunnel: spec!.tunnel ? link : undefined });
      return UpdateNodeResponse.fromPartial({});
    },
    getBackupStatus: async () =>
      GetBackupStatusResponse.fromPartial({
        items: [{ kind: "repository", state: this.repositoryState, reason: "Add another password" }],
      }),
    doctor: () => this.#doctor(),
  };

  async *#doctor(): AsyncGenerator<DoctorResponse> {
    if (this.host("w1").node.description!.engineVersion === NEW)
      yield DoctorResponse.fromPartial({ hostname: "w1", findings: this.findings });
  }

  host(id: string): Host {
    return this.hosts.find(({ node }) => node.id === id)!;
  }

  /** With a replica on the worker. */
  addService(name: string, image: string, mounts: DeepPartial<Mount>[] = []): void {
    // With this policy, it can't have used a metadata service.
    const spec = { container: { image, mounts }, policy: { allowTo: {} } };
    const state = TaskState.TASK_RUNNING;
    this.services.push(Service.fromPartial({ id: name, spec: { annotations: { name }, replicas: 1, task: spec } }));
    this.tasks.push(
      Task.fromPartial({ id: name, serviceId: name, nodeId: "w1", spec, desiredState: state, status: { state } }),
    );
  }

  /** The cluster's setting, and those of the nodes. */
  tunnels(): boolean[] {
    return [this.spec, ...this.hosts.map(({ node }) => node.spec!)].map(({ tunnel }) => tunnel === true);
  }

  stop(id: string): void {
    this.host(id).node.status!.state = NodeState.NODE_DOWN;
    this.host(id).isReachable = false;
  }

  async #status(): Promise<QuorumStatusResponse> {
    if (this.outage-- > 0) throw new TswarmError("unavailable", "the connection was lost");
    const members = this.hosts.slice(0, 3).map(({ node, isReachable }) => ({
      nodeId: node.id,
      voter: true,
      own: isReachable ? { leaderId: 1 } : undefined,
    }));
    const reachableVoters = members.filter(({ own }) => own).length;
    return QuorumStatusResponse.fromPartial({
      leaderNodeId: this.leader,
      cluster: {
        requiredVersion: this.requiredVersion,
        spec: this.spec,
        isBackupPasswordExposed: this.isBackupPasswordExposed,
      },
      members,
      voters: 3,
      needed: 2,
      reachableVoters,
    });
  }

  async *#backup(): ReturnType<Quorum["backup"]> {
    this.log.push("backup");
    for (const data of this.backup) yield { data };
  }

  async upgrade(...flags: readonly string[]): Promise<CommandResult> {
    this.interrupt = new AbortController();
    const line = ["cluster", "upgrade", "--monitor", "0s", "--health-timeout", "2s", ...flags];
    const result = await tsctl(new FakeCluster(), line, {
      files: FILES,
      saved: this.saved,
      control: this.control,
      quorum: { status: () => this.#status(), backup: () => this.#backup() },
      interrupt: this.interrupt.signal,
      remote: async (address) => {
        const host = this.hosts.find(({ name }) => address === `ssh://${name}`);
        if (!host?.isReachable) throw new TswarmError("unavailable", `can't connect to ${address}.`);
        this.open++;
        return host;
      },
    });
    expect(this.open, "open connections").to.equal(0);
    return result;
  }
}

describe("tsctl cluster upgrade", () => {
  let world: World;
  beforeEach(() => {
    world = new World();
  });

  it("ends with the advice to retire a password that workers have seen", async () => {
    expect((await world.upgrade()).out).not.to.include("password");
    world.isBackupPasswordExposed = true;
    expect((await world.upgrade()).out).to.match(/All nodes have version.*The password of the backups/s);
  });

  it("fails at its end while workers can't use the secret of the backups", async () => {
    Object.assign(world, { isBackupPasswordExposed: true, repositoryState: "unusable" });
    for (const _ of ["upgrade", "repetition"]) {
      const { code, out, err } = await world.upgrade();
      expect([code, out, err].join()).to.match(/^1,.*All nodes have version.*Add another password/s);
    }
    world.repositoryState = "ok";
    expect(await world.upgrade()).to.include({ code: 0 });
  });

  it("fails at its end if only the new agents find a firewall that drops the overlays in the tunnel", async () => {
    world.findings = [{ kind: "firewall", traffic: "overlay", outcome: "open", action: "run `this`" }];
    expect((await world.upgrade("--tunnel")).err).to.match(/firewall of w1 drops.*On w1, run `this`/s);
    world.findings = [];
    expect(await world.upgrade("--tunnel")).to.include({ code: 0 });
  });

  /** Expects that the command fails before it changes anything, and returns its error. */
  const refusal = async (...flags: readonly string[]): Promise<string> => {
    const { code, err } = await world.upgrade(...flags);
    expect(code).to.equal(1);
    expect(world.hosts.map(({ copied }) => copied).join("")).to.equal("");
    expect([...world.saved.keys()]).to.deep.equal([]);
    return err;
  };

  it("saves a backup, upgrades the leader last, and has nothing to do the second time", async () => {
    const { out, err } = await world.upgrade("--backup-dir", "/backups");
    expect(err).to.equal("");
    expect(out).to.contain("[1/4] w1 (worker)").and.contain("[4/4] m1 (leader)");
    expect([...world.saved.keys()].join()).to.match(/^\/backups\/tswarm-\d{8}T\d{6}Z\.backup$/);
    expect((await world.upgrade()).out).to.equal(`All nodes have version ${NEW}.\n`);
    expect(world.log).to.deep.equal(["backup", "w1", "m2", "m3", "m1"]);
  });

  it("follows a change of the leader, and outlasts the restart of the host that it connects to", async () => {
    world.host("w1").onRestart = () => Object.assign(world, { leader: "m2", outage: 2 });
    expect(await world.upgrade()).to.include({ code: 0 });
    expect(world.log).to.deep.equal(["backup", "w1", "m1", "m3", "m2"]);
  });

  it("stops at Ctrl-C, and continues with the remaining nodes", async () => {
    world.host("m2").onRestart = () => world.interrupt.abort();
    const { code, err } = await world.upgrade();
    expect([code, world.log]).to.deep.equal([130, ["backup", "w1", "m2"]]);
    expect(err).to.contain("repeat the command");
    expect((await world.upgrade()).out).to.contain("[3/4] m3");
    expect(world.log.slice(3)).to.deep.equal(["backup", "m3", "m1"]);
  });

  it("shows the plan with --dry-run, and changes nothing", async () => {
    const { out, code } = await world.upgrade("--dry-run");
    expect(out).to.match(/w1 +worker +1\.1\.0 +192\.0\.2\.4\nm2 +manager.*\nm3 .*\nm1 +leader/);
    expect([code, world.log, world.saved.size]).to.deep.equal([0, ["backup"], 0]);
  });

  it("reports an unreadable package before it connects, and all unreachable hosts together", async () => {
    for (const id of ["m2", "w1"]) world.host(id).isReachable = false;
    expect(await refusal("--package", "/missing.deb")).to.contain("can't read the package /missing.deb");
    expect(await refusal()).to.match(/m2: can't connect.*w1: can't connect/s);
  });

  it("names a node that is down, also if there is nothing to upgrade", async () => {
    await world.upgrade();
    world.stop("w1");
    expect(await world.upgrade("--dry-run")).to.include({ code: 0, err: "Warning: w1: the node is down.\n" });
  });

  it("gives each host the package for its architecture", async () => {
    world.host("m1").architecture = "arm64";
    expect(await refusal("--package", "/next-amd64.deb")).to.contain(
      "192.0.2.1 is arm64, but /next-amd64.deb is for amd64",
    );
    expect(await refusal("--package", "/older.deb", "--package", "/next-arm64.deb")).to.contain("the versions differ");
    await world.upgrade();
    expect(world.host("m1").copied).to.equal(`tswarm ${NEW} arm64`);
    await world.upgrade("--package", "/next-amd64.deb", "--package", "/next-arm64.deb");
    expect(["m1", "m2"].map((id) => world.host(id).copied)).to.deep.equal(["tswarm 2.0.0 arm64", "tswarm 2.0.0 amd64"]);
  });

  it("names all hosts that can't be upgraded", async () => {
    world.host("m1").hasPackage = false;
    world.host("m2").state = "locked";
    const err = await refusal("--ssh", "m3=192.0.2.4");
    expect(err).to.contain("m1: 192.0.2.1 does not have the Debian package");
    expect(err).to.contain("m2: its manager is locked");
    expect(err).to.contain("m3: 192.0.2.4 (w1) is the node w1, but m3 was expected");
  });

  it("checks the last host before it changes the first", async () => {
    world.host("m1").freeMb = 1;
    world.host("w1").isReachable = false;
    expect(await refusal())
      .to.contain("1 MB of free space")
      .and.contain("`--ssh w1=[USER@]HOST`");
  });

  it("refuses while a node is down, unless it is skipped and the quorum holds", async () => {
    world.stop("m3");
    expect(await refusal())
      .to.contain("m3: the node is down")
      .and.contain("`--skip m3`");
    expect(await refusal("--skip", "m3")).to.contain("m2: its restart would lose the quorum");
    world = new World();
    world.stop("w1");
    expect((await world.upgrade("--skip", "w1")).out).to.contain("except for the skipped ones: w1");
    expect(world.log).to.deep.equal(["backup", "m2", "m3", "m1"]);
  });

  it("refuses a downgrade without --allow-downgrade", async () => {
    expect(await refusal("--package", "/older.deb")).to.contain("which is newer than 1.0.9");
    expect((await world.upgrade("--package", "/older.deb", "--allow-downgrade")).out).to.contain(
      "All nodes have version 1.0.9",
    );
  });

  it("goes back to the previous release only until all nodes have been upgraded", async () => {
    const flags = ["--package", "/0.4.0.deb", "--allow-downgrade"];
    world.requiredVersion = CLUSTER_VERSION;
    expect(await refusal(...flags)).to.match(/all nodes have been upgraded.*restore the backup/);
    world.requiredVersion = PREVIOUS_VERSION;
    expect((await world.upgrade(...flags)).out).to.contain("All nodes have version 0.4.0");
  });

  it("does not begin to go back if the last host has data that the previous release would not find", async () => {
    world.requiredVersion = PREVIOUS_VERSION;
    world.host("m1").hasUnnamedVolume = true;
    expect(await refusal("--package", "/0.4.0.deb", "--allow-downgrade")).to.match(/m1: .*without their files/);
    expect(world.log).to.deep.equal([]);
  });

  it("never goes back further", async () => {
    expect(await refusal("--package", "/0.3.0.deb", "--allow-downgrade")).to.contain("is older than 0.4.0");
  });

  it("refuses a node before the previous release before it connects to a host, unless that node is down", async () => {
    Object.assign(world.host("w1").node.description!, { engineVersion: "0.3.0", clusterVersion: 18 });
    for (const host of world.hosts) host.isLockedByOther = true;
    for (const flags of [[], ["--skip", "w1"]])
      expect(await refusal(...flags)).to.match(/w1 runs 0\.3\.0\nUpgrade to 0\.4\.0 first.*stop the agents of all/);
    expect(world.log).to.deep.equal([]);

    for (const host of world.hosts) host.isLockedByOther = false;
    world.stop("w1");
    expect((await world.upgrade("--skip", "w1")).out).to.contain("except for the skipped ones: w1");
  });

  it("refuses while another upgrade runs, with a damaged backup, and with wrong flags", async () => {
    expect(await refusal("--ssh", "m1")).to.contain('--ssh: "m1" is not NODE=HOST');
    expect(await refusal("--skip", "x")).to.contain('--skip: there is no node "x"');
    expect(await refusal("--monitor", "long")).to.contain("--monitor");
    world.backup = BACKUP.slice(0, -1);
    expect(await refusal()).to.contain("backup");
    world.host("m2").isLockedByOther = true;
    expect(await refusal()).to.contain("another upgrade is running");
  });

  describe("of a cluster without tunnels", () => {
    beforeEach(() => {
      for (const { node } of world.hosts) node.description!.engineVersion = "0.4.0";
    });

    it("must choose, also if only new nodes would get one", async () => {
      for (const flags of [[], ["--dry-run"]])
        expect(await refusal(...flags)).to.match(/Add --tunnel .* UDP port 4793, or --trusted-network/);
      world.spec.tunnel = true;
      expect(await refusal()).to.contain("Add --tunnel");
    });

    it("leaves the nodes as they are with --trusted-network, and in a dry run", async () => {
      for (const flags of [["--tunnel", "--dry-run"], ["--trusted-network"]])
        expect(await world.upgrade(...flags)).to.include({ code: 0 });
      expect(world.tunnels()).not.to.include(true);
    });

    it("turns them on before the first host, and does not ask again", async () => {
      world.host("w1").onRestart = () => world.interrupt.abort();
      expect(await world.upgrade("--tunnel")).to.include({ code: 130 });
      expect(world.tunnels()).not.to.include(false);
      expect(await world.upgrade()).to.include({ code: 0 });
    });

    it("turns them on although no host needs the package", async () => {
      for (const { node } of world.hosts) node.description!.engineVersion = NEW;
      expect(await world.upgrade("--tunnel")).to.include({ code: 0 });
      expect(world.tunnels()).not.to.include(false);
    });

    it("stops if the port is blocked, and leaves settings and versions as they were", async () => {
      world.isTunnelPortOpen = false;
      const { code, err } = await world.upgrade("--tunnel");
      expect(err).to.match(/No host was upgraded.*UDP port 4793/s);
      expect([code, world.log]).to.deep.equal([1, ["backup"]]);
      expect(world.tunnels()).not.to.include(true);
    });
  });

  describe("from the previous release", () => {
    const BIND = { type: "bind", source: "/srv/wiki", target: "/data" };
    beforeEach(() => {
      for (const { node } of world.hosts) node.description!.engineVersion = "0.4.0";
      for (const settings of [world.spec, ...world.hosts.map(({ node }) => node.spec!)]) settings.tunnel = true;
      world.addService("web", "nginx");
    });

    it("needs no flag if no service is affected by a new default", async () => {
      const { code, out } = await world.upgrade();
      expect(out).not.to.contain("defaults");
      expect(code).to.equal(0);
    });

    it("lists the affected services, also by their images, and changes nothing without --accept-changes", async () => {
      world.addService("wiki", "nginx", [BIND]);
      world.addService("db", "postgres");
      for (const flags of [[], ["--dry-run"]]) expect(await refusal(...flags)).to.contain("add --accept-changes");
      expect(await world.upgrade("--dry-run", "--accept-changes")).to.include({ code: 0 });
      expect(await refusal()).to.contain("add --accept-changes");
      const { code, out } = await world.upgrade("--accept-changes");
      expect(out).to.match(/\n {2}wiki +\/srv\/wiki\nTo keep it as it is, .*x-same-on-all-nodes: true/);
      expect(out).to.match(/\n {2}db +\/var\/lib\/postgresql\/data\nTo keep it as it is, mount a tmpfs/);
      expect(out).not.to.contain("web");
      expect(code).to.equal(0);
    });

    it("asks although a node has joined with the new version", async () => {
      world.addService("wiki", "nginx", [BIND]);
      world.host("w1").node.description!.engineVersion = NEW;
      expect(await refusal()).to.contain("add --accept-changes");
    });

    it("asks again after an interruption only if another service is affected", async () => {
      world.addService("wiki", "nginx", [BIND]);
      for (const id of ["w1", "m2"]) world.host(id).onRestart = () => world.interrupt.abort();
      expect(await world.upgrade("--accept-changes")).to.include({ code: 130 });
      expect(await world.upgrade()).to.include({ code: 130 });
      world.addService("db", "postgres");
      expect((await world.upgrade()).err).to.contain("add --accept-changes");
      expect(world.log).to.deep.equal(["backup", "w1", "backup", "m2"]);
    });

    it("does not ask on the way back", async () => {
      world.addService("wiki", "nginx", [BIND]);
      world.host("w1").node.description!.engineVersion = NEW;
      expect(await world.upgrade("--package", "/0.4.0.deb", "--allow-downgrade")).to.include({ code: 0 });
    });
  });

  const faults: readonly [string, (worker: Host) => void, string][] = [
    [
      "the new agent gets no session",
      (worker) => Object.assign(worker, { state: "pending" }),
      "not connected to the leader",
    ],
    [
      "the old agent still runs",
      ({ node }) => Object.assign(node.description!, { engineVersion: OLD }),
      "runs version 1.1.0",
    ],
    ["the node was down", ({ node }) => node.status!.since++, "--dispatcher-heartbeat"],
    ["another node fails", () => world.stop("m3"), "m3: the node is down"],
    ["a lock is lost", () => world.host("m1").loseLock(), "the SSH connection to 192.0.2.1 was lost"],
  ];
  for (const [name, fault, message] of faults)
    it(`stops before the next host if ${name}`, async () => {
      world.host("w1").onRestart = () => fault(world.host("w1"));
      const { code, err } = await world.upgrade();
      expect(err).to.contain(message);
      expect([code, world.log, world.host("m2").copied]).to.deep.equal([1, ["backup", "w1"], ""]);
    });
});
