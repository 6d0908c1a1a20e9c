import { expect } from "chai";
import { judge } from "#test-cluster/faults/nemesis/operators/rules.ts";
import { RULES } from "#test-cluster/simulators/operators/rules.ts";

const NODES = ["node1", "node2"];
const NOTHING = { containers: [], commands: [], samples: [], folders: [], createdAt: {} };

/** Times are in seconds. */
const container = (service, from, to, more = {}) => ({
  service: `shop_${service}`,
  slot: "1",
  taskId: `${service}${from}`,
  node: "node2",
  release: "",
  password: "",
  startedAt: from * 1_000,
  lastSeenAt: to * 1_000,
  wasStopped: true,
  mounts: [],
  ...more,
});

const command = (line, from, to, more = {}) => ({
  line,
  startedAt: from * 1_000,
  endedAt: to * 1_000,
  code: 0,
  out: "",
  err: "",
  ...more,
});

/** A sample for each second of two minutes. */
const samples = (at = () => ({})) =>
  Array.from({ length: 120 }, (_, second) => ({
    startedAt: second * 1_000,
    endedAt: second * 1_000 + 10,
    ...{ silent: [], active: NODES, degraded: [], unplaced: [], waiting: [], open: [], closed: [] },
    ...at(second),
  }));

const problemsOf = (evidence) => judge({ ...NOTHING, ...evidence }).problems;

/** Each case is a change of `base`. A case has a text if it violates the rule. */
const describeRule = (rule, base, cases) =>
  describe(RULES[rule], () => {
    for (const [name, change, text] of cases)
      it(`${text ? "is violated" : "holds"} if ${name}`, () => {
        const found = problemsOf({ ...base, ...change }).filter((problem) => problem.startsWith(RULES[rule]));
        expect(found).to.have.length(text ? 1 : 0);
        if (text) expect(found[0]).to.include(text);
      });
  });

describe("the rules for operators of a real cluster", () => {
  const unplaced = [{ id: "next", service: "shop_db", slot: "1", error: "no suitable node" }];
  const pending = (at = () => ({})) => samples((second) => ({ unplaced: second >= 10 ? unplaced : [], ...at(second) }));
  describeRule("replaced", { containers: [container("db", 0, 10)], samples: pending(), createdAt: { next: 9_900 } }, [
    ["the replacement finds no node", {}, "no suitable node"],
    ["the node was degraded before", { samples: pending(() => ({ degraded: ["node2"] })) }, "no suitable node"],
    ["the node becomes degraded", { samples: pending((s) => (s > 10 ? { degraded: ["node2"] } : {})) }],
    ["the node is drained", { samples: pending((s) => (s >= 10 ? { active: ["node1"] } : {})) }],
    ["the replacement gets a node soon", { samples: pending((s) => (s > 12 ? { unplaced: [] } : {})) }],
    ["the waiting task belongs to a later change", { createdAt: { next: 11_000 } }],
    ["the container has crashed", { containers: [container("db", 0, 10, { wasStopped: false })] }],
  ]);

  const creator = container("db", 0, 10, { mounts: [{ volume: "data", found: "", marked: "m", records: ["a", "b"] }] });
  const finder = (found) => container("db", 11, 20, { mounts: [{ volume: "data", found, records: ["c"] }] });
  const folder = { node: "node2", volume: "data", mark: "m", records: ["a", "half", "b", "c"] };
  const volumes = { containers: [creator, finder("m")], folders: [folder] };
  describeRule("data", volumes, [
    ["the volume has its mark and all records", {}],
    ["a container finds an empty volume", { containers: [creator, finder("")] }, "found data empty"],
    ["a container finds other data", { containers: [creator, finder("x")] }, "another mark"],
    ["a second node has the volume", { folders: [folder, { ...folder, node: "node1", mark: "" }] }, "node1 has a"],
    ["the volume is gone", { folders: [] }, "lost the mark"],
    ["a record is gone", { folders: [{ ...folder, records: ["a", "c"] }] }, "such as b"],
  ]);

  const web = (slot, release, from, to, more) => container("web", from, to, { slot, release, ...more });
  const update = command("service update", 10, 20, { releases: { release: "r1", replicas: { shop_web: 2 } } });
  const both = [web("1", "r1", 11, 30), web("2", "r1", 12, 30)];
  const stale = [web("2", "r0", 0, 30, { node: "node1" }), ...both];
  describeRule("done", { commands: [update], containers: both, samples: samples() }, [
    ["all replicas run the release", {}],
    ["they ran it until just before the exit", { containers: [web("1", "r1", 11, 19), web("2", "r1", 12, 19)] }],
    ["a replica lacks it", { containers: [web("1", "r1", 11, 30), web("1", "r1", 12, 30)] }, "did not run r1"],
    ["a replica gets it after the exit", { containers: [both[0], web("2", "r1", 21, 30)] }, "did not run r1"],
    ["an old container goes on", { containers: stale }, "did not run r1"],
    ["that one is on a silent node", { containers: stale, samples: samples(() => ({ silent: ["node1"] })) }],
    ["the command fails", { commands: [{ ...update, code: 1 }], containers: [] }],
  ]);

  const rotation = command("secret rotate", 10, 20, { password: "p1" });
  const db = (password, from, to) => container("db", from, to, { password });
  describeRule("done", { commands: [rotation] }, [
    ["all users have the value", { containers: [container("monitor", 0, 30), db("p0", 0, 11), db("p1", 12, 30)] }],
    ["one keeps the old value", { containers: [db("p0", 0, 30), db("p1", 12, 30)] }, "had p1"],
    ["none has started with it", { containers: [db("p0", 0, 11), db("p1", 21, 30)] }, "had p1"],
  ]);

  const drain = command("node update", 9, 20, { drains: "node2" });
  const lingering = [web("1", "r0", 0, 21)];
  const activation = command("node update", 12, 13, { activates: "node2" });
  describeRule("drained", { commands: [drain], containers: [creator] }, [
    ["it names the database", { commands: [{ ...drain, err: "shop_db.1 stays down" }] }],
    ["it does not name the database", {}, "shop_db.1 stays down"],
    ["a task without data leaves", { containers: [web("1", "r0", 0, 10)] }],
    ["a container still runs", { containers: lingering }, "still ran"],
    ["the node was activated meanwhile", { containers: lingering, commands: [drain, activation] }],
  ]);

  const comeback = [db("p0", 0, 11), db("p1", 12, 24), db("p0", 25, 30)];
  const racing = [rotation, command("secret rotate", 10, 20, { password: "p2" })];
  describeRule("secret", { commands: [rotation], containers: comeback, createdAt: { db25: 24_000 } }, [
    ["a new task gets the old value", {}, "got p0, which p1 had replaced"],
    ["it gets it after a rotation that timed out", { commands: [{ ...rotation, code: 124 }] }, "got p0"],
    ["that task is older than the rotation", { createdAt: { db25: 9_000 } }],
    [
      "two rotations ran at once",
      { commands: racing, containers: [db("p1", 11, 12), db("p2", 13, 24), db("p1", 25, 30)] },
    ],
  ]);

  const lifted = samples((second) => (second < 15 ? { closed: ["shop_web"] } : { open: ["shop_web"] }));
  const allowing = "service rollback --allow-opening";
  describeRule("open", { samples: lifted }, [
    ["the command allows it", { commands: [command(allowing, 14, 20)] }],
    ["no command runs", { commands: [] }, "shop_web has lost"],
    ["the command does not allow it", { commands: [command("service rollback", 14, 20)] }, "shop_web has lost"],
    ["only an earlier command has allowed it", { commands: [command(allowing, 1, 5)] }, "shop_web has lost"],
  ]);

  const migrate = container("migrate", 20, 21, { password: "p1" });
  describeRule("migration", { createdAt: { migrate20: 15_000 } }, [
    ["the database runs", { containers: [db("p1", 10, 30), migrate] }],
    ["the database was stopped after the task was created", { containers: [db("p1", 10, 16), migrate] }],
    ["the database was stopped before", { containers: [db("p1", 5, 10), migrate] }, "no database"],
    ["the database has another password", { containers: [db("p0", 0, 30), migrate] }, "no database"],
    ["the database starts later", { containers: [migrate, db("p1", 22, 30)] }, "no database"],
  ]);

  const repair = command("stack deploy", 0, 5, { repairs: true });
  describeRule("repeated", {}, [
    ["the deployment succeeds", { commands: [repair] }],
    ["it fails again", { commands: [{ ...repair, code: 1, err: "paused" }] }, "paused"],
  ]);

  const merged = (error) =>
    command("status", 80, 81, { out: `a.1, and 2 other services fail for the same reason\n${error}` });
  describeRule("silent", { samples: pending(), commands: [command("status", 80, 81)] }, [
    ["status names the service", { commands: [command("status", 80, 81, { out: "shop_db.1 finds no node" })] }],
    ["status names another service with its reason", { commands: [merged(unplaced[0].error)] }],
    ["status names other services with another reason", { commands: [merged("no image")] }, "nothing of shop_db"],
    ["status omits a pending task", {}, "nothing of shop_db"],
    ["status omits a waiting service", { samples: samples(() => ({ waiting: ["shop_app"] })) }, "nothing of shop_app"],
    ["the task has waited for less than a minute", { commands: [command("status", 60, 61)] }],
    [
      "the run is younger than a minute",
      { samples: samples(() => ({ unplaced })), commands: [command("status", 9, 10)] },
    ],
  ]);

  describe("a run", () => {
    const deployments = [command("stack deploy", 0, 1), command("stack deploy", 2, 3)];
    const enough = {
      ...volumes,
      containers: [creator, { ...finder("m"), password: "p1" }, migrate],
      commands: [...deployments, rotation],
      createdAt: { migrate20: 15_000 },
    };

    it("passes if it has deployed, rotated, migrated and kept data", () => {
      expect(problemsOf(enough)).to.deep.equal([]);
    });

    it("fails if only the first deployment has succeeded", () => {
      const commands = [deployments[0], { ...deployments[1], code: 124 }, rotation];
      expect(problemsOf({ ...enough, commands }).join()).to.include("too little: no deployment");
    });

    it("fails for each thing that has not happened", () => {
      expect(problemsOf({}).filter((problem) => problem.includes("too little"))).to.have.length(5);
    });
  });
});
