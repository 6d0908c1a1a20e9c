import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import { fakeControl } from "#client/testing/fake-control.ts";
import { DoctorResponse, Volume } from "#proto/gen/control.ts";
import type { InitRequest } from "#proto/gen/node.ts";
import { Node, NodeAvailability, NodeRole, NodeState, Task, TaskState } from "#proto/gen/types.ts";
import { CLUSTER_VERSION } from "#proto/versions.ts";
import type { NodeLocal, RemoteHost, ScriptOptions } from "#tsctl/cli.ts";
import type { Configuration } from "#tsctl/context.ts";
import { unreachable } from "#tsctl/output/errors.ts";
import { type CommandResult, FakeCluster, type FakeOptions, NOW, tsctl } from "#tsctl/testing/fake-cluster.ts";

const HOST = "root@192.0.2.1";
const CONTEXT = "192.0.2.1";
const SAVED = { current: CONTEXT, contexts: { [CONTEXT]: { host: `ssh://${HOST}` } } };
const INSTALLED = "install ok installed";
/** A fake package contains its fields. */
const FILES = {
  "/build/tswarm_1.2.3_amd64.deb": "tswarm 1.2.3 amd64",
  "/old.deb": "tswarm 1.0.0 amd64",
  "/0.4.0.deb": "tswarm 0.4.0 amd64",
  "/0.3.0.deb": "tswarm 0.3.0 amd64",
  "/arm.deb": "tswarm 1.2.3 arm64",
  "/other.deb": "nginx 1.2.3 amd64",
  "/deploy/install.sh": "the installer",
};

/** The API of a manager whose cluster has this name and id. */
const managerOf = (name: string, id: string): Partial<Control> =>
  fakeControl({
    getCluster: async () => ({ view: { cluster: { id, spec: { name, dataPathPort: 4789 } } } }),
    getNode: async () => ({
      node: { node: Node.fromPartial({ meta: {}, spec: { annotations: { labels: { rack: "a" } } } }) },
    }),
    listNodes: async () => ({ nodes: [] }),
    updateNode: async () => ({ warnings: [] }),
    async *doctor() {},
    getJoinTokens: async () => ({
      worker: "token",
      manager: "token",
      managerAddrs: ["192.0.2.9:2377"],
      publicAddrs: [],
    }),
  });

/** The API of an agent about its own node. */
const agentOf = (clusterId: string, advertiseAddr = "192.0.2.9:2377"): Partial<NodeLocal> =>
  ({ info: async () => ({ clusterId, nodeId: "node9", advertiseAddr }) }) as unknown as Partial<NodeLocal>;

describe("tsctl host", () => {
  const dir = mkdtempSync(join(tmpdir(), "tsctl-host-"));
  after(() => rmSync(dir, { recursive: true, force: true }));

  /** A Debian host whose answers are those of the real programs. */
  class FakeHost implements RemoteHost {
    readonly name = HOST;
    readonly scripts: string[] = [];
    clusterId = "";
    advertiseAddr = "192.0.2.1:2377";
    freeMb = 10_000;
    role: NodeRole = NodeRole.WORKER;
    created: InitRequest | undefined;
    /** The standard input of the last installation. */
    installerInput = "";
    onInstall = async (): Promise<void> => {};

    /** @param status of the package in dpkg's database, as in /var/lib/dpkg/status */
    constructor(status: string, version = "1.2.3") {
      writeFileSync(
        join(dir, "status"),
        `Package: tswarm\nStatus: ${status}\nArchitecture: all\nVersion: ${version}\n\n`,
      );
    }

    get installations(): number {
      return this.scripts.filter((script) => script.includes("sh -s")).length;
    }

    async run(script: string, { input }: ScriptOptions = {}): Promise<string> {
      this.scripts.push(script);
      if (script.includes("sh -s")) {
        this.installerInput = input ? await text(input) : "";
        await this.onInstall();
      }
      if (script.startsWith("dpkg-deb")) return text(input!);
      if (script.startsWith("date")) return String(NOW / 1000);
      if (script.startsWith("dpkg --print")) return "amd64";
      if (script.startsWith("command -v tsctl")) return "/usr/bin/tsctl";
      if (script.startsWith("df")) return `Avail Mounted on\n${this.freeMb} /\n${this.freeMb} /`;
      if (script.includes("SSH_CONNECTION")) return "192.0.2.7 5000 192.0.2.1 22";
      if (script.startsWith("dpkg-query"))
        return execFileSync("sh", ["-c", script], { encoding: "utf8", env: { ...process.env, DPKG_ADMINDIR: dir } });
      return "";
    }

    async local(): Promise<NodeLocal> {
      return {
        info: async () => {
          const { clusterId, advertiseAddr, role } = this;
          return { role, clusterId, nodeId: "node1", advertiseAddr, managerAddrs: [advertiseAddr] };
        },
        listContainers: async () => ({ tasks: [] }),
        init: async (request: InitRequest) => {
          this.created = request;
          this.clusterId = "new";
          return { nodeId: "node1" };
        },
        join: async () => {
          this.clusterId = "joined";
          return { nodeId: "node1" };
        },
      } as unknown as NodeLocal;
    }

    async control(): Promise<Control> {
      return fakeControl({
        ...managerOf("lab", this.clusterId),
        listNodes: async () => ({ nodes: [{}, {}] }),
        getUnlockKey: async () => ({ unlockKey: "the key" }),
      });
    }

    async close(): Promise<void> {}
  }

  type Result = CommandResult & { readonly config: Configuration | undefined };
  const add = async (remote: RemoteHost, options: FakeOptions = {}, flags: string[] = []): Promise<Result> => {
    const saved = new Map<string, Uint8Array>();
    const line = ["host", "add", ...flags, HOST];
    const result = await tsctl(new FakeCluster(), line, {
      files: FILES,
      local: agentOf(""),
      remote,
      saved,
      ...options,
    });
    const config = saved.get("/config.json");
    return { ...result, config: config && JSON.parse(Buffer.from(config).toString()) };
  };

  it("restore installs tswarm and restic on a blank host first, and nothing on a host of another cluster", async () => {
    const restore = async (host: FakeHost): Promise<CommandResult> => {
      const agent = {
        ...(await host.local()),
        restoreImages: async () => ({ failed: [] }),
        restore: () => Promise.reject(new TswarmError("invalid", "wrong password")),
      };
      host.local = async () =>
        host.installations > 0 || host.clusterId ? agent : Promise.reject(new Error("no agent"));
      host.control = async () => fakeControl({ listBackups: async () => ({ backups: [] }) });
      const line = ["host", "restore", "--repository", "/backups", "--secret-file", "/restic.env", HOST];
      return tsctl(undefined, line, { files: { ...FILES, "/restic.env": "RESTIC_PASSWORD=x" }, remote: host });
    };
    const blank = new FakeHost("deinstall ok config-files");
    expect((await restore(blank)).err).to.contain("wrong password");
    expect(blank.scripts.join()).to.match(/sh -s.*apt-get .* restic/s);
    const member = Object.assign(new FakeHost(INSTALLED, "0.4.0"), { clusterId: "other" });
    expect((await restore(member)).err).to.contain("not restored from this repository");
    expect(member.scripts).to.deep.equal([]);
  });

  it("add installs the package again after its removal, which keeps the configuration files", async () => {
    const removed = new FakeHost("deinstall ok config-files");
    expect((await add(removed)).out).to.contain("Created a cluster");
    expect(removed.installations).to.equal(1);
    const installed = new FakeHost(INSTALLED);
    expect((await add(installed)).out).to.contain("already installed");
    expect(installed.installations).to.equal(0);
  });

  it("add opens the host's firewalls for the ports of the cluster, unless it has --no-firewall", async () => {
    const firewallCalls = async (...flags: string[]): Promise<string[]> => {
      const host = new FakeHost("deinstall ok config-files");
      expect(await add(host, {}, flags)).to.include({ code: 0, err: "" });
      return host.scripts.flatMap(
        (script) => script.match(/tswarm-firewall (?:update|remove)[^;]*|--no-firewall/) ?? [],
      );
    };
    expect(await firewallCalls()).to.deep.equal([
      "tswarm-firewall update --data-path-port 4789 --manager-port 2377",
      "tswarm-firewall update --tunnels",
    ]);
    expect(
      await firewallCalls("--trusted-network", "--data-path-port", "4800", "--advertise-addr", "192.0.2.1:2378"),
    ).to.deep.equal([
      "tswarm-firewall update --data-path-port 4800 --manager-port 2378 $(grep -om1 -e --trusted-network /usr/sbin/tswarm-firewall)",
    ]);
    expect(await firewallCalls("--no-firewall")).to.deep.equal(["--no-firewall", "tswarm-firewall remove"]);
  });

  it("add fails while a firewall drops the overlays, also when it is repeated", async () => {
    const findings = [{ kind: "firewall", traffic: "overlay", outcome: "open", action: "run `this`" }];
    const control = fakeControl({
      ...managerOf("lab", "joined"),
      async *doctor() {
        yield DoctorResponse.fromPartial({ hostname: "node9", findings });
      },
    });
    const host = new FakeHost(INSTALLED);
    for (const _ of ["join", "repetition"]) {
      const { code, err } = await add(host, { control, local: agentOf("joined") });
      expect([code, err].join()).to.match(/^1,.*firewall of node9 drops.*On node9, run `this`/s);
    }
  });

  it("add creates a cluster with tunnels, unless the network is trusted", async () => {
    for (const [flags, tunnel] of [
      [[], true],
      [["--trusted-network"], false],
    ] as const) {
      const host = new FakeHost(INSTALLED);
      expect(await add(host, {}, [...flags])).to.include({ code: 0, err: "" });
      expect(host.created?.spec?.tunnel).to.equal(tunnel);
    }
    expect((await add(new FakeHost(INSTALLED), {}, ["--tunnel", "--trusted-network"])).err).to.contain(
      "cannot be used with",
    );
  });

  it("add upgrades an older host without --package, and keeps a newer one", async () => {
    const older = new FakeHost(INSTALLED, "0.4.0");
    expect(await add(older)).to.include({ code: 0, err: "" });
    expect(older.installations).to.equal(1);
    const newer = new FakeHost(INSTALLED, "1.10.0");
    const { out, err } = await add(newer);
    expect(err).to.contain("keeps tswarm 1.10.0, which is newer than this tsctl (1.2.3)");
    expect(out).to.contain("Created a cluster");
    expect(newer.installations).to.equal(0);
  });

  it("add downgrades only with --allow-downgrade", async () => {
    const host = new FakeHost(INSTALLED);
    const { err, code } = await add(host, {}, ["--package", "/old.deb"]);
    expect(err).to.contain("has tswarm 1.2.3, which is newer than 1.0.0").and.to.contain("--allow-downgrade");
    expect([code, host.installations]).to.deep.equal([1, 0]);
    await add(host, {}, ["--package", "/old.deb", "--allow-downgrade"]);
    expect(host.installations).to.equal(1);
  });

  it("add upgrades a host before the previous release only while its agent is stopped", async () => {
    const host = new FakeHost(INSTALLED, "0.3.0");
    const { err, code } = await add(host);
    expect(err).to.contain(`${HOST} runs 0.3.0`).and.to.contain("Upgrade to 0.4.0 first");
    expect(code).to.equal(1);
    expect(host.scripts.join()).not.to.contain("/var/cache");

    const agent = await host.local();
    host.local = async () => (host.installations > 0 ? agent : Promise.reject(new Error("no agent")));
    expect(await add(host)).to.include({ code: 0, err: "" });
  });

  it("add installs nothing that would not work together with the cluster", async () => {
    const refusal = async (control: object, ...flags: string[]): Promise<string> => {
      const host = Object.assign(new FakeHost(INSTALLED, "1.0.0"), { clusterId: "c1" });
      const options = { local: agentOf("c1"), control: fakeControl({ ...managerOf("lab", "c1"), ...control }) };
      const { err, code } = await add(host, options, flags);
      expect([code, host.installations]).to.deep.equal([1, 0]);
      return err;
    };
    const description = { hostname: "n3", engineVersion: "0.3.0", clusterVersion: 18 };
    const node = Node.fromPartial({ description, status: { state: NodeState.NODE_READY } });
    expect(await refusal({ listNodes: async () => ({ nodes: [{ node }] }) })).to.contain("n3 runs 0.3.0");

    const getCluster = async () => ({ view: { cluster: { id: "c1", requiredVersion: CLUSTER_VERSION } } });
    const back = ["--allow-downgrade", "--package"];
    expect(await refusal({ getCluster }, ...back, "/0.4.0.deb")).to.contain("all nodes have been upgraded");
    expect(await refusal({}, ...back, "/0.3.0.deb")).to.contain("is older than 0.4.0");
  });

  it("add refuses other packages before it copies them", async () => {
    const host = new FakeHost(INSTALLED);
    expect((await add(host, {}, ["--package", "/arm.deb"])).err).to.contain(
      `${HOST} is amd64, but /arm.deb is for arm64`,
    );
    expect((await add(host, {}, ["--package", "/other.deb"])).err).to.contain("is not a Debian package of tswarm");
    expect(host.scripts.join()).not.to.contain("/var/cache");
  });

  it("add lets a manager unlock itself after an upgrade, without the key on a command line", async () => {
    const host = new FakeHost(INSTALLED, "0.4.0");
    host.clusterId = "c1";
    host.role = NodeRole.MANAGER;
    await add(host);
    expect(host.installerInput).to.equal("the key\nthe installer");
    expect(host.scripts.join()).not.to.contain("the key");
  });

  it("add passes --data-path-port to a new cluster, and refuses another port for an existing one", async () => {
    const host = new FakeHost(INSTALLED);
    expect((await add(host, {}, ["--data-path-port", "x"])).err).to.contain("--data-path-port");
    const options = { config: SAVED, local: agentOf("c1"), control: managerOf("shop", "c1") };
    expect((await add(host, options, ["--data-path-port", "7789"])).err).to.contain("exists, and uses port 4789");
    expect(host.scripts).to.deep.equal([]);
    await add(host, {}, ["--data-path-port", "7789"]);
    expect(host.created?.spec?.dataPathPort).to.equal(7789);
  });

  it("add stores in a label how it has reached the host", async () => {
    const labels: unknown[] = [];
    const control: Partial<Control> = {
      ...managerOf("shop", "c1"),
      listNodes: async () => ({ nodes: [] }),
      updateNode: async ({ spec }) => {
        labels.push(spec?.annotations?.labels);
        return { node: undefined };
      },
    };
    await add(new FakeHost(INSTALLED), { local: agentOf("c1"), control });
    expect(labels).to.deep.equal([{ rack: "a", "tswarm.ssh": HOST }]);
  });

  it("add saves the context of a host that is already in a cluster, unless the user has one", async () => {
    const host = new FakeHost(INSTALLED);
    host.clusterId = "c1";
    const { out, config } = await add(host);
    expect(out).to.contain("already in a cluster, as node node1").and.to.contain(`uses the context "${CONTEXT}"`);
    expect(config).to.deep.equal(SAVED);

    const repeated = await add(host, { config: SAVED, local: agentOf("c1"), control: managerOf("lab", "c1") });
    expect(repeated).to.include({ code: 0, config: undefined });
  });

  it("add refuses a host of another cluster before it changes the host", async () => {
    const host = new FakeHost("deinstall ok config-files");
    host.clusterId = "c1";
    for (const address of ["unix:/prod", "192.0.2.9:2377"]) {
      const config = { current: "prod", contexts: { prod: { host: address } } };
      const { err, code } = await add(host, { config, local: agentOf("c2"), control: managerOf("shop", "c2") });
      expect(err).to.contain(`${HOST} is in the cluster "lab" (c1)`).and.to.contain('"shop" (c2)');
      expect(code).to.equal(1);
    }
    expect(host.installations).to.equal(0);
  });

  it("add joins only a cluster that the user has chosen, not the test cluster of `make up`", async () => {
    const testCluster = { host: "unix:/test" };
    const options = { testCluster, local: agentOf("test"), control: managerOf("test", "test") };
    const { out, config } = await add(new FakeHost(INSTALLED), options);
    expect(out).to.contain("Created a cluster");
    expect(config).to.deep.equal(SAVED);
    expect((await add(new FakeHost(INSTALLED), { ...options, env: { TSWARM_HOST: "unix:/test" } })).out).to.contain(
      "joined the cluster",
    );
  });

  it("add doesn't count the private cluster that Docker's clients have created", async () => {
    const host = new FakeHost(INSTALLED);
    host.clusterId = "c1";
    host.advertiseAddr = "127.0.0.1:2377";
    expect((await add(host, { local: agentOf("c2", "127.0.0.1:2377") })).out).to.contain("Created a cluster");
  });

  it("add says how much space is missing, and where", async () => {
    const host = new FakeHost("deinstall ok config-files");
    host.freeMb = 20;
    const { err, code } = await add(host);
    expect(err).to.match(/root@192\.0\.2\.1: \/ has 20 MB of free space, but the installation needs \d+ MB there/);
    expect(code).to.equal(1);
    expect(host.installations).to.equal(0);
  });

  it("remove refuses a host of another cluster, also if tsctl connects to one with a single node", async () => {
    const host = new FakeHost(INSTALLED);
    host.clusterId = "c1";
    const control = fakeControl({
      ...managerOf("test", "test"),
      listNodes: async () => ({ nodes: [{}] }),
    });
    const options = { testCluster: { host: "unix:/test" }, local: agentOf("test"), control, remote: host };
    const { err, code } = await tsctl(new FakeCluster(), ["host", "remove", "--force", HOST], options);
    expect(err).to.contain(`${HOST} is in the cluster "lab" (c1)`).and.to.contain("test cluster of make up");
    expect(code).to.equal(1);
    expect(host.installations).to.equal(0);
  });

  it("remove stops waiting for tasks that don't leave, and keeps the node", async () => {
    for (const flags of [[], ["--timeout", "1s"]]) {
      const host = new FakeHost(INSTALLED);
      host.clusterId = "c1";
      const tasks = [Task.fromPartial({ id: "t", serviceId: "s", status: { state: TaskState.TASK_RUNNING } })];
      const node = Node.fromPartial({ spec: { availability: NodeAvailability.DRAIN } });
      const getNode = async () => ({ node: { node } });
      const control = fakeControl({ ...managerOf("lab", "c1"), getNode, listTasks: async () => ({ tasks }) });
      const options = { local: agentOf("c1"), control, remote: host };
      const { err, code } = await tsctl(new FakeCluster(), ["host", "remove", ...flags, HOST], options);
      expect(err).to.contain("Timed out waiting for the tasks").and.to.contain("was not removed");
      expect([code, host.installations]).to.deep.equal([124, 0]);
    }
  });

  describe("remove, of a host with volumes,", () => {
    const NFS = { type: "nfs", device: ":/export" };
    const remove = async (given: object[], ...flags: string[]) => {
      const host = new FakeHost(INSTALLED);
      host.clusterId = "c1";
      const steps: string[] = [];
      const agent = await host.local();
      host.local = async () => ({ ...agent, leave: async () => steps.push("leave") });
      let volumes = given.map((volume) => Volume.fromPartial({ nodeId: "node1", ...volume }));
      const ready = { id: "node1", description: { hostname: "one" }, status: { state: NodeState.NODE_READY } };
      let node = Node.fromPartial(ready);
      const control = fakeControl({
        ...managerOf("lab", "c1"),
        getNode: async () => ({ node: { node } }),
        listTasks: async () => ({ tasks: [] }),
        listVolumes: async () => ({ volumes }),
        moveVolume: async ({ name }) => {
          steps.push(`move ${name}`);
          volumes = volumes.filter((volume) => volume.name !== name || name === "stuck");
          return {};
        },
        updateNode: async ({ spec, allowDowntime }) => {
          steps.push(allowDowntime ? "drain with downtime" : "drain");
          node = { ...node, spec };
          return { warnings: [] };
        },
        removeNode: async () => ({ warnings: [] }),
      });
      const options = { files: FILES, local: agentOf("c1"), control, remote: host };
      return { ...(await tsctl(new FakeCluster(), ["host", "remove", ...flags, HOST], options)), steps };
    };
    const data = [
      { name: "db", services: ["db"] },
      { name: "of_removed_stack", owners: ["shop_db.1"] },
    ];

    it("changes nothing if they are data, and says how to move it or give it up", async () => {
      for (const flags of [[], ["--force", "--allow-downtime"]]) {
        const { err, code, steps } = await remove(data, ...flags);
        expect([code, steps]).to.eql([1, []]);
        expect(err).to.contain(`tsctl host remove --move-volumes ssh://${HOST}`);
        expect(err).to.contain("tsctl volume rm --force --node one db of_removed_stack");
      }
    });

    it("moves them first on request, and stays if some are left", async () => {
      const moved = await remove(data, "--move-volumes");
      expect([moved.code, moved.steps]).to.eql([0, ["move db", "move of_removed_stack", "drain", "leave"]]);
      const stuck = await remove([{ name: "stuck", services: ["agent"] }], "--move-volumes");
      expect(stuck.err).to.contain("one has the data of services, in stuck");
      expect(stuck.steps).not.to.contain("leave");
    });

    it("goes on if they are nobody's, on a server or on other nodes", async () => {
      const others = [{ name: "scratch" }, { ...data[0], driverOpts: NFS }, { ...data[0], nodeId: "node2" }];
      const { code, steps } = await remove(others, "--allow-downtime");
      expect([code, steps]).to.eql([0, ["drain with downtime", "leave"]]);
    });
  });

  it("add and remove say after Ctrl-C that the host continues", async () => {
    for (const verb of ["add", "remove"]) {
      const interrupt = new AbortController();
      const host = new FakeHost("deinstall ok config-files");
      host.run = async (script, given) =>
        script.startsWith("command") ? "" : FakeHost.prototype.run.call(host, script, given);
      host.onInstall = () => {
        interrupt.abort();
        return new Promise(() => {});
      };
      const options = { files: FILES, local: agentOf(""), remote: host, interrupt: interrupt.signal };
      const { err, code } = await tsctl(new FakeCluster(), ["host", verb, HOST], options);
      expect(err).to.contain(`continues on ${HOST}`).and.to.contain("safe to repeat");
      expect(code).to.equal(1);
    }
  });

  it("add creates no cluster if only root can ask whether this machine is in one", async () => {
    const host = new FakeHost("");
    const denied = unreachable({ host: "unix:/x", reason: "default" }, Object.assign(new Error(), { code: "EACCES" }));
    const { err, code } = await add(host, { local: { info: () => Promise.reject(denied) } });
    expect(err).to.equal(
      "tsctl: can't connect to unix:/x: permission denied. The address is set by: default. " +
        "Run tsctl as root, for example with sudo.\n",
    );
    expect([code, host.installations, host.clusterId]).to.deep.equal([1, 0, ""]);
  });

  it("add repairs a host whose agent does not answer", async () => {
    const host = new FakeHost("install ok half-configured");
    const { local } = host;
    host.local = () => Promise.reject(new TswarmError("unavailable", "no agent"));
    host.onInstall = async () => {
      host.local = local;
    };
    const options = { config: SAVED, local: agentOf("c1"), control: managerOf("shop", "c1") };
    expect((await add(host, options)).out).to.contain("joined the cluster");
  });
});
