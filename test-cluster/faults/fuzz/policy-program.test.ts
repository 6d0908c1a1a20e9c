// Gives the policy's program and that of an earlier release the same random rules and frames. In an upgrade they share their maps,
// so they must also write the same entries.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { closeFd } from "#base/linux/descriptors.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { addressBytes } from "#net/codec/address.ts";
import { entriesOf } from "#net/kernel/bpf.ts";
import { writeEntry } from "#net/kernel/bpf-entries.ts";
import { createShapedMap, linkProgram } from "#net/kernel/bpf-object.ts";
import { loadWithClass, runProgram } from "#net/kernel/testing/run-program.ts";
import { addressKey, bytesOf, digestOf, linkValue, ruleEntries, u32 } from "#net/policy/encode.ts";
import { ACTION, classOf, ENFORCE, GRANT, GRANT_KEY, KIND, MAPS, TUPLE } from "#net/policy/layout.ts";
import { buildCommit, FORMAT_3 } from "#test-cluster/release/upgrade/builds.ts";
import { LOCALS, pick, REMOTES, randomFlow } from "./random-frames.ts";

const [SEEDS, FRAMES] = [2_000, 150];
const SLOT = 3;
const RESET_MARK = 0x7473_7772;
const PEERS = ["near", "far", "granted"];

describe("the program that enforces policy", () => {
  const sides = [];
  const write = (map, key, value) => {
    for (const { maps } of sides) writeEntry(maps[map], key, value);
  };

  const setRules = (random, identity) => {
    const scopes = [{}, { protocol: "icmp" }, { protocol: "udp" }, { protocol: "tcp", ports: { first: 80, last: 80 } }];
    const rules = Array.from({ length: 6 }, () => ({
      direction: pick(random, ["in", "out"]),
      action: pick(random, ["allow", "allow", "refuse", ...Object.keys(ACTION)]),
      isGrantable: random.int(2) === 0,
      ...(random.int(3) > 0 && { peer: pick(random, PEERS), ...pick(random, scopes) }),
    }));
    for (const [key, value] of ruleEntries(identity, rules)) write("rules", bytesOf(key), bytesOf(value));
    for (const family of [4, 6]) {
      const [key, value] = [Buffer.alloc(GRANT_KEY.bytes), Buffer.alloc(MAPS.grants.valueBytes)];
      key.write(digestOf("c"), GRANT_KEY.container, "hex");
      key[GRANT_KEY.family] = family;
      key.set(addressBytes(pick(random, REMOTES[family])), GRANT_KEY.address);
      for (let at = 0; at < value.length; at += GRANT.bytes) {
        value.write(digestOf(pick(random, PEERS)), at + GRANT.peer, "hex");
        value.writeBigUInt64LE(random.int(5) === 0 ? 1n << 62n : 1n, at + GRANT.expires);
      }
      write("grants", key, value);
    }
  };

  const setLink = (random, seed) => {
    const link = {
      ...{ netns: null, name: "l", network: "n", identity: `${seed}`, container: "c" },
      addresses: [`${LOCALS[4][0]}/24`, `${LOCALS[6][0]}/64`],
      furtherSources: pick(random, ["none", "none", "linkLocal", "all"]),
      hasDhcp: random.int(2) === 0,
      stamps: random.int(2) === 0,
    };
    write("links", u32(SLOT), linkValue(link, seed));
    write("byProgram", u32(SLOT), Buffer.alloc(8));
    write("byAgent", u32(SLOT), Buffer.concat([u32(pick(random, [0, 0, 5_000, 40_000, 200_000])), u32(0)]));
  };

  const expireAll = () => {
    for (const map of sides.flatMap(({ maps }) => [maps.lasting, maps.recent]))
      for (const [key, value] of entriesOf(map)) writeEntry(map, key, value.fill(0, 0, 8));
  };

  /** Of a time, only its stage is compared. Of a fragment, only its time is ever read. */
  const takeState = ({ maps }) => {
    const stageOf = (value) => {
      const seconds = Number(value.readBigUInt64LE() - process.hrtime.bigint()) / 1e9;
      return [-20, 5, 40, 70, 140, 240].findIndex((most) => seconds < most);
    };
    const connection = (key, value) =>
      `${stageOf(value)} ${key[TUPLE.kind] < KIND.fragment && value.toString("hex", 8)}`;
    const take = (map, show) =>
      Array.from(entriesOf(map, "takeEntries"), ([key, value]) => `${key.toString("hex")} ${show(key, value)}`).sort();
    return {
      lasting: take(maps.lasting, connection),
      recent: take(maps.recent, connection),
      denials: take(maps.denials, (_, count) => count.readUInt32LE()),
      counted: entriesOf(maps.byProgram).drop(SLOT).next().value[1].readBigInt64LE(),
    };
  };

  before(async () => {
    const { policyProgram } = await import(`${buildCommit(FORMAT_3).root}/net/policy/program/program.ts`);
    for (const codeFor of [policyProgram, (maps) => linkProgram(ENFORCE, maps)]) {
      // Reading a hash takes time for each of its buckets.
      const shapes = { ...MAPS, lasting: { ...MAPS.lasting, entries: 1_024 } };
      const maps = Object.fromEntries(
        Object.entries(shapes).map(([name, shape]) => [name, createShapedMap(shape, name)]),
      );
      sides.push({ maps, fd: loadWithClass(codeFor(maps)) });
    }
    for (const [i, peer] of ["near", "far"].entries())
      for (const family of [4, 6]) write("addresses", addressKey("n", REMOTES[family][i]), bytesOf(digestOf(peer)));
    // Each CPU has its own cache of connections.
    execFileSync("taskset", ["-cp", "0", `${process.pid}`]);
  });
  after(() => {
    for (const { fd } of sides.flatMap((side) => [side, ...Object.values(side.maps)])) closeFd(fd);
  });

  it(`decides and remembers like that of ${FORMAT_3}`, () => {
    const verdicts = {};
    for (let seed = 1; seed <= SEEDS; seed++) {
      const random = seededRandom(seed);
      const flows = Array.from({ length: 3 }, () => randomFlow(random));
      setLink(random, seed);
      for (let step = 0; step < FRAMES; step++) {
        if (step === 0 || random.int(25) === 0) {
          setRules(random, `${seed}`);
          write("generation", u32(0), u32(2 * step + 2 + Number(random.int(5) === 0)));
          if (random.int(8) === 0) expireAll();
        }
        const isOut = random.int(2) === 0;
        const frame = pick(random, flows)(isOut);
        const context = { classId: classOf(SLOT, isOut), mark: random.int(30) === 0 ? RESET_MARK : 0 };
        const [former, present] = sides.map(({ fd }) => runProgram(fd, frame, context));
        const where = { seed, step, isOut, sent: frame.toString("hex") };
        assert.deepEqual({ ...present, where }, { ...former, where });
        verdicts[present.verdict] = (verdicts[present.verdict] ?? 0) + 1;
      }
      const [former, present] = sides.map(takeState);
      assert.deepEqual({ seed, ...present }, { seed, ...former });
    }
    // Passed, stamped, dropped, and answered with a reset.
    for (const verdict of [-1, 0, 2, 7]) assert.ok(verdicts[verdict] > 1_000, JSON.stringify(verdicts));
  });
});
