// Provokes each message with a remedy for a volume, types what it says, and checks that this has helped. The managers and tsctl
// are real, and the hosts are simulated.
import { expect } from "chai";
import { reasonToKeep } from "#control-plane/operations/volumes/stack-volumes.ts";
import { RestorePhase, VolumeRestore } from "#proto/gen/types.ts";
import { IMAGE } from "#test-cluster/simulators/control-plane/images.ts";
import { QuietCluster } from "#test-cluster/simulators/control-plane/quiet-cluster.ts";
import { Disk, mountsOf } from "#test-cluster/simulators/operators/disk.ts";
import { setRepository } from "#test-cluster/simulators/operators/repository.ts";
import { Shop } from "#test-cluster/simulators/operators/shop.ts";
import { typeCommand } from "#test-cluster/simulators/operators/terminal.ts";

let cluster: QuietCluster;
let shop: Shop;

const type = async (line, stdin = "") => {
  const outcomes = [];
  typeCommand(cluster.world, cluster.net, { host: "m1" }, { line, stdin }, (outcome) => outcomes.push(outcome));
  await until(() => outcomes.length > 0, line);
  return { code: outcomes[0].code, text: outcomes[0].out + outcomes[0].err };
};
const until = async (isReached, what = String(isReached)) => {
  for (const end = cluster.time.now + 300_000; !isReached(); await cluster.pass(200))
    expect(cluster.time.now, what).to.be.below(end);
};
const tsctl = async (line, stdin) => {
  const { code, text } = await type(line, stdin);
  expect(code, `${line}: ${text}`).to.equal(0);
  return text;
};
const refused = async (line, remedy = "", stdin = "") => {
  const { code, text } = await type(line, stdin);
  expect(code, `${line}: ${text}`).to.not.equal(0);
  expect(text, text).to.include(remedy);
  return text;
};
/** Types the command in the text that begins with these words. */
const follow = (text, start) => {
  const [, line] = new RegExp(`tsctl (${start}.*?)(?:[.,;] |\\)|\\.?$)`, "m").exec(text) ?? [];
  expect(line, text).to.be.a("string");
  return tsctl(line);
};
const findings = async () => {
  await cluster.pass(70_000);
  return (await type("status")).text;
};

const mount = (volume) => `--mount type=volume,source=${volume},target=/${volume.slice(0, 4)}`;
const create = (name, flags = "", volume = "data") =>
  tsctl(`service create --name ${name} ${mount(volume)} ${flags} ${IMAGE}`);
const on = (node) => `--constraint node.hostname==${node}`;
/** A service that has its volume on this node, but may run on any. */
const createOn = async (node, name, flags = "", volume = "data") => {
  await create(name, `${on(node)} ${flags}`, volume);
  await tsctl(`service update --constraint-rm node.hostname==${node} ${name}`);
};
const runShell = () => {
  // The simulator must know that a user will end it.
  cluster.excuses.touchedContainers.add("shell");
  return tsctl(`run -d --name shell --node w1 --network none ${mount("data")} ${IMAGE}`);
};
const volumesOn = (node) => shop.disks.get(cluster.host(node)).volumes;
const nodesOf = (service) => shop.running(service).map(({ host }) => host.name);
/** The service runs there, with the files of an earlier task. */
const expectData = async (service, node, volume = "data") => {
  await until(() => nodesOf(service).join() === node);
  expect(volumesOn(node).get(volume).writes).to.have.length.above(1);
};
const moveDb = async () => {
  await tsctl("volume move data --to w2");
  await expectData("db", "w2");
};
/** Leaves the volumes of two replicas on the workers. */
const twoCopies = () => create("db", "--replicas 2 --replicas-max-per-node 1 --constraint node.role==worker");

describe("the remedy", () => {
  beforeEach(async () => {
    cluster = new QuietCluster({ managers: 1, workers: 2 });
    shop = new Shop(cluster.world, cluster.reference.state, cluster.dir, {});
    for (const host of cluster.hosts) host.workload = shop.workloadOn(host, new Disk(cluster.world, 0));
    await cluster.pass(3_000);
    cluster.write(setRepository);
    await cluster.pass(500);
  });
  afterEach(() => cluster.remove());

  describe("of a finding", () => {
    it("puts no two replicas into one volume", async () => {
      await create("db", "-d --replicas 4 --replicas-max-per-node 1");
      await follow(await findings(), "service");
      expect(nodesOf("db")).to.have.members(["m1", "w1", "w2"]);
      expect(await findings()).to.include("Nothing is wrong");
    });

    it("lets replicas with volumes of their own share a node", async () => {
      await create("db", "-d --replicas 4 --replicas-max-per-node 1", "data{{.Task.Slot}}");
      await follow(await findings(), "service");
      expect(nodesOf("db")).to.have.length(4);
    });

    it("brings back the database of a lost node", async () => {
      await createOn("w1", "db");
      await tsctl("backup now data");
      cluster.powerOff("w1");
      await follow(await findings(), "volume restore");
      await expectData("db", nodesOf("db")[0]);
      expect(await findings())
        .to.include("w1 is down")
        .and.not.include("volume restore");
    });

    it("brings it back if most hosts are lost", async () => {
      await createOn("w1", "db");
      await tsctl("backup now data");
      for (const node of ["w1", "w2"]) cluster.powerOff(node);
      const text = await findings();
      await follow(text, "node rm --force");
      await follow(text, "volume restore");
      await expectData("db", "m1");
    });

    it("unites the volumes of a task", async () => {
      await createOn("w1", "db");
      await createOn("w2", "web", "", "logs");
      await create("both", `-d ${mount("logs")}`);
      expect(await findings()).to.include("tsctl volume move");
      await moveDb();
      await expectData("both", "w2");
    });

    it("starts a database whose node is drained", async () => {
      await createOn("w1", "db");
      await tsctl("node update --availability drain --allow-downtime w1");
      await follow(await findings(), "node update");
      await expectData("db", "w1");
    });

    it("repeats a failed backup", async () => {
      const db = { image: IMAGE, volumes: ["data:/d"], deploy: { placement: { constraints: ["node.hostname==w1"] } } };
      const data = { name: "data", "x-backup": { schedule: "@yearly" } };
      await tsctl("stack deploy -c - s", JSON.stringify({ services: { db }, volumes: { data } }));
      const powerOn = cluster.powerOff("w1");
      await cluster.pass(60_000);
      await refused("backup now data");
      powerOn();
      await follow(await findings(), "backup now");
      expect(await findings()).to.include("Nothing is wrong");
    });

    it("starts a task whose volume was lost without a backup", async () => {
      const restore = VolumeRestore.fromPartial({
        id: "restore",
        volume: "data",
        series: "data/db.1",
        owners: [{ volume: "data", service: "db", slot: 1 }],
        phase: RestorePhase.RESTORE_WAITING,
        isRecovery: true,
        holdsTasks: true,
      });
      cluster.write((tx) => tx.put("restore", restore));
      await create("db", "-d");
      const text = await findings();
      expect(nodesOf("db")).to.deep.equal([]);
      await refused("volume accept-loss data", /tsctl volume restore --cancel data/.exec(text.replace(/\s+/g, " "))[0]);
      await follow(text, "volume restore");
      await until(() => nodesOf("db").length === 1);
    });
  });

  describe("for a move", () => {
    it("removes a constraint, after an update has asked for the move", async () => {
      await create("db", on("w1"));
      const update = "service update --constraint-rm node.hostname==w1 --constraint-add node.hostname==w2 db";
      expect((await type(`${update} --timeout 30s`)).text).to.include("tsctl volume move");
      await follow(await refused("volume move data --to w2"), "service update");
      await moveDb();
    });

    it("removes a constraint", async () => {
      await create("db", on("w1"));
      const text = await refused("volume move data --to w2");
      await follow(text, "service update");
      await moveDb();
    });

    it("chooses a copy, and removes an old one", async () => {
      await twoCopies();
      await tsctl("service scale db=1");
      const [from] = nodesOf("db");
      const to = from === "w1" ? "w2" : "w1";
      await refused(`volume move data --to ${to}`, "--from");
      const move = `volume move data --from ${from} --to ${to}`;
      await follow(await refused(move), "volume rm");
      await tsctl(move);
      await expectData("db", to);
    });

    it("removes a container", async () => {
      await createOn("w1", "db");
      await runShell();
      await follow(await refused("volume move data --to w2"), "rm");
      await moveDb();
    });

    it("stops a task that is not restarted", async () => {
      await createOn("w1", "db", "--restart-condition none");
      await refused("volume move data --to w2", "Scale db to 0");
      for (const line of ["service scale db=0", "volume move data --to w2", "service scale db=1"]) await tsctl(line);
      await expectData("db", "w2");
    });

    it("activates the destination, and cancels another move", async () => {
      await createOn("w1", "db");
      await tsctl("node update --availability pause w2");
      await refused("volume move data --to w2", "make it active");
      await tsctl("node update --availability active w2");
      await tsctl("volume move -d data --to m1");
      await refused("volume move data --to w2", "--cancel");
      await tsctl("volume move --cancel data");
      await moveDb();
    });

    it("stops the other services of a bridge network", async () => {
      const plain = { image: IMAGE, deploy: { placement: { constraints: ["node.role==worker"] } } };
      const services = { db: { ...plain, volumes: ["data:/d"] }, web: plain };
      const file = { services, volumes: { data: { name: "data" } }, networks: { default: { driver: "bridge" } } };
      await tsctl("stack deploy -c - s", JSON.stringify(file));
      const to = nodesOf("s_db")[0] === "w1" ? "w2" : "w1";
      const move = `volume move data --to ${to}`;
      await refused(move, "Scale the other ones to 0");
      for (const line of ["service scale s_web=0", move, "service scale s_web=1"]) await tsctl(line);
      await expectData("s_db", to);
      expect(nodesOf("s_web")).to.deep.equal([to]);
    });

    it("completes a drain", async () => {
      await create("db", on("w1"));
      const drain = "node update --availability drain --move-volumes w1";
      await follow(await refused(drain, "repeat the command"), "service update");
      await tsctl(drain);
      expect(volumesOn("w1").size).to.equal(0);
      await expectData("db", nodesOf("db")[0]);
    });

    it("starts a task again that was removed before it was stable", async () => {
      await createOn("w1", "db", "--update-monitor 60s");
      await tsctl("volume move -d data --to w2");
      await expectData("db", "w2");
      await tsctl("service scale db=0");
      expect((await findings()).replace(/\s+/g, " ")).to.include("Start it again");
      await tsctl("service scale db=1");
      await until(() => volumesOn("w1").size === 0);
      await expectData("db", "w2");
    });

    it("goes back to the original", async () => {
      await createOn("w1", "db", "--update-monitor 60s");
      await tsctl("volume move -d data --to w2");
      await expectData("db", "w2");
      const text = await refused("volume move --cancel data", "scale its services to 0");
      await tsctl("service scale db=0");
      await follow(text, "volume rm");
      await tsctl("service scale db=1");
      await expectData("db", "w1");
    });
  });

  describe("for a restore", () => {
    const RESTORE = "volume restore --snapshot latest data";
    const lastSnapshot = () => cluster.world.snapshots.at(-1).id;

    it("goes back to the former files, and deletes them", async () => {
      await createOn("w1", "db");
      await tsctl("backup now data");
      const text = await tsctl(RESTORE);
      await follow(text, "backup now");
      const kept = cluster.world.snapshots.at(-1).volume;
      await refused(`volume restore --snapshot ${lastSnapshot()} data`, "add --force");
      await tsctl(`volume restore --force --snapshot ${lastSnapshot()} data`);
      await follow(text, "volume rm");
      expect([...volumesOn("w1").keys()])
        .to.include("data")
        .and.not.include(kept);
      expect(nodesOf("db")).to.deep.equal(["w1"]);
    });

    it("chooses the snapshot of one replica", async () => {
      await twoCopies();
      await tsctl("backup now data");
      const [id] = /\b\d{8}\b/.exec(await refused(RESTORE, "Give one id"));
      await tsctl(`volume restore --snapshot ${id} data`);
      expect(["w1", "w2"].filter((node) => volumesOn(node).size === 2)).to.have.length(1);
    });

    it("stops a container, and removes it for another node", async () => {
      await createOn("w1", "db");
      await tsctl("backup now data");
      await runShell();
      await refused(RESTORE, "Stop it");
      await tsctl("stop shell");
      await follow(await refused(`${RESTORE} --node w2`), "rm");
      await tsctl(`${RESTORE} --node w2`);
      await expectData("db", "w2");
    });

    it("chooses the node of a global service, and cancels a move", async () => {
      await createOn("w1", "db");
      await tsctl("backup now data");
      await tsctl("volume move -d data --to w2");
      await refused(RESTORE, "cancel it");
      await tsctl("volume move --cancel data");
      await tsctl(RESTORE);
      await create("agent", "--mode global", "logs");
      cluster.world.snapshots[0] = { ...cluster.world.snapshots[0], node: "removed" };
      const restore = `volume restore --force --snapshot ${lastSnapshot()} logs`;
      await refused(restore, "--node");
      await tsctl(`${restore} --node w2`);
      expect(volumesOn("w2").size).to.equal(2);
    });

    it("removes a silent node", async () => {
      await createOn("w1", "db");
      await tsctl("backup now data");
      for (const node of ["w1", "w2"]) cluster.powerOff(node);
      await cluster.pass(60_000);
      await follow(await refused(RESTORE), "node rm");
      await tsctl(RESTORE);
      await expectData("db", "m1");
    });

    it("starts a task that is not restarted", async () => {
      await createOn("w1", "db", "--restart-condition none");
      await tsctl("backup now data");
      await follow(await tsctl(RESTORE), "service update");
      await expectData("db", "w1");
    });

    it("repeats a migration that the snapshot lacks", async () => {
      const deploy = (version) => {
        const db = { image: IMAGE, volumes: ["data:/data"] };
        const depends_on = { db: { condition: "service_healthy" } };
        const migrate = { image: IMAGE, restart: "no", environment: { version }, depends_on };
        return tsctl("stack deploy -c - shop", JSON.stringify({ services: { db, migrate }, volumes: { data: {} } }));
      };
      const restore = () => tsctl("volume restore --snapshot latest shop_data");
      await deploy(1);
      await tsctl("backup now shop_data");
      expect((await restore()) + (await deploy(1))).to.not.include("migration");
      await deploy(2);
      expect(await restore()).to.include("migration shop_migrate");
      const started = [];
      shop.onStart = ({ task }) => started.push(task.serviceName);
      await follow(await deploy(2), "service update");
      expect(await deploy(2)).to.not.include("migration");
      expect(started).to.deep.equal(["shop_migrate"]);
    });
  });

  describe("for a removal", () => {
    it("ends the users of the volume", async () => {
      await createOn("w1", "db");
      await runShell();
      const text = await refused("volume rm data");
      await follow(text, "service scale");
      await follow(text, "rm");
      await follow(await refused("volume rm data"), "volume rm");
      expect(volumesOn("w1").size).to.equal(0);
    });

    it("removes a volume that no stack has declared", async () => {
      await createOn("w1", "db", "", "shop_data");
      const [{ nodeId }] = cluster.running("db");
      await tsctl("service rm db");
      await cluster.pass(15_000);
      await follow(reasonToKeep(cluster.reference.state, "shop", { name: "shop_data", nodeId }), "volume rm");
      expect(volumesOn("w1").size).to.equal(0);
    });
  });

  describe("for a spec", () => {
    it("gives each replica its own volume, or one to all", async () => {
      const text = await refused(`service create --name db ${mount("data")} --replicas 3 ${IMAGE}`);
      const [separate, shared] = [...text.matchAll(/\((.*?)\)/g)].map(([, flag]) => flag);
      await create("db", `--replicas 3 ${separate}`);
      await tsctl(`service create --name web ${mount("logs")},${shared} --replicas 3 ${IMAGE}`);
      expect(["db", "web"].map((name) => new Set(nodesOf(name)).size)).to.deep.equal([3, 1]);
    });

    it("goes on with another volume", async () => {
      await createOn("w1", "db");
      const update = `service update ${mount("data2").replace("--mount", "--mount-add")} db`;
      await follow(await refused(update), "volume create");
      await tsctl(update);
      expect(cluster.running("db").flatMap(mountsOf)[0].source).to.equal("data2");
    });

    it("separates or shares the volumes of two stacks", async () => {
      const file = (key, volume, labels = []) =>
        JSON.stringify({
          services: { s: { image: IMAGE, command: [key], volumes: [`${key}:/d`], deploy: { labels } } },
          volumes: { [key]: volume },
        });
      const sources = () => cluster.running("a_b_s").map(({ spec }) => spec.container.mounts[0].source);
      await tsctl("stack deploy -c - a", file("b_data", {}));
      const text = await refused("stack deploy -c - a_b", "another name", file("data", {}));
      const keys = Object.fromEntries([...text.matchAll(/(external|name): (\w+)/g)].map((match) => match.slice(1)));
      const twin = await refused("stack deploy -c - a_b", "both would write", file("data", keys));
      await tsctl("stack deploy -c - a_b", file("data", keys, [/tswarm\.data-of=\w+/.exec(twin)[0]]));
      expect(sources()).to.deep.equal(["a_b_data"]);
      const other = file("data", { name: "other" });
      await follow(await refused("stack deploy -c - a_b", "", other), "volume create");
      await tsctl("stack deploy -c - a_b", other);
      expect(sources()).to.deep.equal(["other"]);
    });

    it("runs a command with the volume of a replica", async () => {
      await twoCopies();
      await refused("service run --slot 3 db true", "--slot");
      const hosts = [];
      const { host } = shop.running("db").find(({ task }) => task.slot === 2);
      shop.onStart = (started) => hosts.push(started.host.name);
      // Simulated hosts send no output, so only the start counts.
      await type("service run --slot 2 db true");
      expect(hosts).to.deep.equal([host.name]);
    });
  });
});
