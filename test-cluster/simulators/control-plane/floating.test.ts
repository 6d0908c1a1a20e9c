// All times in this file are simulated.
import { expect } from "chai";
import { repetitions } from "#base/testing/repetitions.ts";
import { FloatingWorld } from "./floating-world.ts";

const NODES = ["a", "b", "c"];
const VOTERS = [1, 2, 3];

const settled = (voters = VOTERS, nodes = NODES): FloatingWorld => {
  const world = new FloatingWorld(1, voters, nodes);
  world.pass(5_000);
  expect(world.history).to.deep.equal([nodes[0]]);
  return world;
};

/** Inflicts random faults, and then repairs everything. */
const disturb = (world: FloatingWorld): void => {
  const { random } = world;
  const pick = <T>(items: readonly T[]): T => items[random.int(items.length)]!;
  let voters = VOTERS;
  const changeVoters = (): void => {
    // As in raft, a majority knows of one change before the next one is made. Removed managers never learn of it.
    const lagging = voters.length > 2 ? pick(voters) : 0;
    for (const id of voters) if (id !== lagging) world.setVoters(id, voters);
    if (voters.length > 1 + random.int(4)) voters = voters.toSpliced(random.int(voters.length), 1);
    else {
      voters = [...voters, world.managers.size + 1];
      world.startManager(voters.at(-1)!, voters);
    }
    for (const id of voters) if (random.int(4) > 0) world.setVoters(id, voters);
  };
  const restart = (id: number): void => world.startManager(id, world.managers.get(id)!.voting.voters());
  const faults: (() => unknown)[] = [
    () => world.cut(world.holders()[0] ?? pick(NODES), pick(voters)),
    () => world.cut(pick(NODES), pick(voters)),
    () => world.connect(pick(NODES), pick(voters)),
    () => restart(pick(voters)),
    () => world.startNode(pick(NODES)),
    () => world.nodes.get(pick(NODES))!.candidate.pause(random.int(100), "test"),
    () => world.ranks.set(pick(NODES), random.int(2)),
    () => (world.longestDelayMs = pick([2, 50, 500, 3_000])),
    () =>
      (pick([...world.nodes.values(), ...world.managers.values()]).actor.pausedUntil = world.now + random.int(3_000)),
    changeVoters,
  ];
  for (let step = 0; step < 100; step++) {
    pick(faults)();
    world.pass(random.int(pick([10, 300, 3_000])));
  }
  world.longestDelayMs = 2;
  world.ranks.clear();
  for (const id of voters) {
    world.setVoters(id, voters);
    for (const name of NODES) world.connect(name, id);
  }
};

describe("the lease of a floating address", () => {
  it("never has two holders under random faults, and has one afterwards", () => {
    for (let seed = 1; seed <= repetitions(1_000); seed++) {
      const world = new FloatingWorld(seed, VOTERS, NODES);
      expect(() => disturb(world), `seed ${seed}`).not.to.throw();
      world.pass(10_000);
      expect(world.holders(), `seed ${seed}`).to.have.length(1);
    }
  }).timeout(120_000);

  it("moves when a host with the holder and a manager is lost, and does not move back", () => {
    const world = settled();
    world.nodes.get("a")!.actor.dead = world.managers.get(1)!.actor.dead = true;
    world.pass(1_600);
    expect(world.holders()).to.deep.equal(["b"]);
    world.startManager(1, VOTERS);
    world.startNode("a");
    world.pass(60_000);
    expect(world.history).to.deep.equal(["a", "b"]);
  });

  it("stays while managers are added, restarted one by one, or stall", () => {
    const world = settled([1]);
    for (const voters of [[1, 2], VOTERS]) {
      world.startManager(voters.length, voters);
      for (const id of voters) world.setVoters(id, voters);
    }
    for (const id of VOTERS) {
      world.pass(2_000);
      world.startManager(id, VOTERS);
    }
    for (const { actor } of world.managers.values()) actor.pausedUntil = world.now + 1_000;
    world.pass(5_000);
    expect([world.history, world.holders()]).to.deep.equal([["a"], ["a"]]);
  });

  it("leaves an impaired node only for a healthier one", () => {
    const world = settled();
    for (const name of NODES) world.ranks.set(name, 1);
    world.pass(60_000);
    world.ranks.delete("c");
    world.pass(2_500);
    expect(world.history).to.deep.equal(["a", "c"]);
  });

  it("is offered only once to healthier nodes that are lost", () => {
    const world = settled();
    world.ranks.set("a", 1);
    for (const name of ["b", "c"]) world.nodes.get(name)!.actor.dead = true;
    world.pass(120_000);
    expect(world.history).to.deep.equal(["a", "a"]);
  });

  it("is handed over at once, with few messages even among many nodes", () => {
    const world = settled(
      VOTERS,
      Array.from({ length: 500 }, (_, i) => String(1_000 + i)),
    );
    world.messages = 0;
    world.nodes.get("1000")!.candidate.stop("test");
    world.pass(20);
    expect(world.holders()).to.deep.equal(["1001"]);
    expect(world.messages).to.be.below(30);
  });
});
