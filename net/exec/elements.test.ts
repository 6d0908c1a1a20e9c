// Backends in the real kernel, whichever byte order nft gives to an index.

import { expect } from "chai";
import { indexOfKey } from "#net/codec/nft-translation.ts";
import { Kernel } from "#net/exec/kernel.ts";
import { listOurTables } from "#net/exec/listing.ts";
import { writeTables } from "#net/exec/tables.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { makeRuleset, renderInterimElements } from "#net/plan/nat/ruleset.ts";
import type { Op } from "#net/plan/op.ts";

const BACKENDS = ["127.0.0.2", "127.0.0.3", "127.0.0.4"];
const NUMGEN = "typeof numgen random mod 1";

const setOf = (name: string, backends: readonly string[]) => ({ name, family: 4, backends }) as const;

const writing = (sets: ReturnType<typeof setOf>[], keyType: string, replaces: boolean): Op<"nft-set"> => {
  const chain = { name: "output", hook: "nat hook output priority -100", rules: ["tcp dport 80 goto web"] };
  const { digest, text, backends, senders, nodes } = makeRuleset([chain], sets)!;
  return {
    op: "nft-set",
    ns: "",
    digest,
    ruleset: text.replaceAll(NUMGEN, keyType),
    backends,
    senders,
    nodes,
    replaces,
  };
};

const CLIENT = `const net = require("net"), reached = new Set();
net.createServer((s) => reached.add(s.localAddress) && s.end()).listen(80, "0.0.0.0", async () => {
  for (let i = 0; i < 100; i++) await new Promise((done) => net.connect(80, "127.0.0.1").on("close", done).resume());
  console.log([...reached].sort().join());
  process.exit();
});`;

describe("elements of backend sets", () => {
  let scratch: ScratchHost;
  let kernel: Kernel;
  beforeEach(() => {
    scratch = scratchHost();
    scratch.netns.ip("link", "set", "lo", "up");
    kernel = new Kernel(scratch.place);
  });
  afterEach(() => {
    kernel.close();
    scratch.remove();
  });

  const reached = (): string[] => scratch.netns.exec(process.execPath, "-e", CLIENT).trim().split(",");
  const listed = () => listOurTables(kernel.path(""), "", kernel.nftSocket(""));

  // With the type of a packet's field, every version of nft stores keys as 1.1.7 stores those of numgen.
  for (const keyType of [NUMGEN, "typeof tcp sequence"]) {
    const web = (replaces: boolean) => writing([setOf("web", BACKENDS)], keyType, replaces);

    it(`get connections in a new and in a replaced table, with ${keyType}`, () => {
      for (const replaces of [false, true]) {
        writeTables(web(replaces), kernel);
        expect(reached()).to.deep.equal(BACKENDS);
        expect(listed().backendSets.get("web")).to.deep.equal(BACKENDS);
      }
    });

    it(`get connections between the two transactions of a replacement, with ${keyType}`, () => {
      const { ruleset, backends, senders } = web(true);
      kernel.nft("").run(ruleset + renderInterimElements(backends, senders));
      expect(reached()).to.deep.equal(BACKENDS);
      // The next agent replaces such a table.
      expect(listed().backendSets).to.equal(undefined);
    });
  }

  it("may be more than a socket's usual buffer holds", () => {
    const backends = Array.from({ length: 1_024 }, (_, i) => `fd00::${i + 1}`);
    const sets = Array.from({ length: 220 }, (_, i) => ({ ...setOf(`buckets_${i}`, backends), family: 6 }));
    writeTables(writing([setOf("web", BACKENDS), ...sets], NUMGEN, false), kernel);
    const keys = kernel.nftSocket("").elements("inet", "tswarm", "buckets_219");
    expect(new Set(keys.map(({ key }) => indexOfKey(key)))).to.deep.equal(new Set(backends.keys()));
  });
});
