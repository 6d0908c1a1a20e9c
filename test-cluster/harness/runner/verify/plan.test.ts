import { expect } from "chai";
import { longTestsOf } from "./long-tests.ts";
import { gapsIn, select, selectByName } from "./plan.ts";

const test = (name, more = {}) => ({ name, command: [], files: [], spareCores: 0, minutes: 1, ...more });
const TABLE = {
  areas: [
    { paths: ["net/plan/**"], tests: ["damage", "hosts/*"] },
    { paths: ["net/dns/**", "net/plan/names.ts"], tests: ["dns", "damage"] },
    { paths: ["base/*"], needsNone: "pure" },
  ],
  tests: [
    test("hosts/slow", { minutes: 9 }),
    test("hosts/quick"),
    test("damage", { minutes: 5 }),
    test("dns", { files: ["test-cluster/dns.test.ts"], minutes: 6 }),
  ],
};
const FILES = ["net/plan/names.ts", "net/dns/a.ts", "base/a.ts", "test-cluster/dns.test.ts", "Makefile"];

describe("the plan of long tests", () => {
  const names = (...files) => select(TABLE, files).map(({ test }) => test.name);

  it("has the tests of all rows that match, with each row's first test before the others", () => {
    expect(names("net/plan/nat/a.ts")).to.deep.equal(["damage", "hosts/quick", "hosts/slow"]);
    expect(names("net/dns/a.ts")).to.deep.equal(["dns", "damage"]);
    expect(names("net/plan/names.ts")).to.deep.equal(["damage", "dns", "hosts/quick", "hosts/slow"]);
  });

  it("has a long test whose own file has changed, and none for other tests or their data", () => {
    expect(names("test-cluster/dns.test.ts")).to.deep.equal(["dns"]);
    expect(names("net/dns/a.test.ts", "net/dns/testdata/a", "base/a.ts", "README.md")).to.deep.equal([]);
  });

  it("can be narrowed by globs of names, none of which may be a typo", () => {
    const only = (globs) => selectByName(TABLE.tests, globs).map(({ name }) => name);
    expect(only("")).to.have.lengthOf(4);
    expect(only("dns hosts/* !*/slow")).to.deep.equal(["hosts/quick", "dns"]);
    expect(only("!hosts/**")).to.deep.equal(["damage", "dns"]);
    expect(() => only("dns typo")).to.throw(/^invalid ONLY: typo matches no test/);
  });
});

describe("gaps in the table of long tests", () => {
  const gaps = (files, table = TABLE) => gapsIn(table, files).join("\n");

  it("are none if all is listed", () => expect(gaps([...FILES, "docs/a.ts", "new/a.test.ts"])).to.equal(""));

  for (const folder of ["new", "net/new", "base/new"])
    it(`are a folder of the product without a row: ${folder}`, () =>
      expect(gaps([...FILES, `${folder}/a.ts`])).to.match(new RegExp(`^${folder}/ selects no long test`)));

  it("are a test that only its own file selects", () => {
    const tests = [...TABLE.tests, test("lone", { files: ["lone.test.ts"] })];
    expect(gaps([...FILES, "lone.test.ts"], { ...TABLE, tests })).to.match(/^no folder selects the long test lone/);
  });

  it("are patterns that match nothing", () => {
    const areas = [...TABLE.areas, { paths: ["{net,gone}/**"], tests: ["{dns,typo}"] }];
    expect(gaps(FILES, { ...TABLE, areas })).to.match(/^gone\/\*\* matches no file.*\ntypo matches no long test/);
  });
});

describe("long tests", () => {
  it("are all test files that make test does not run, and those that also run in a machine", () => {
    const files = ["e2e/a.long", "e2e/b", "e2e/c.vm", "release/hosts/d", "release/install/e"].map(
      (name) => `test-cluster/${name}.test.ts`,
    );
    const found = longTestsOf(
      [...files, "net/x/f.kernel.test.ts", "net/x/g.vm.test.ts", "net/x/h.test.ts", "net/x/i.ts"],
      () => "",
    );
    const counts = found.filter(({ files }) => files.length > 0).map(({ name, files }) => `${name} ${files.length}`);
    expect(counts).to.deep.equal([
      "e2e/a.long 1",
      "release/hosts/d 1",
      "release/install/e 1",
      "vm/e2e/c.vm 1",
      "vm/net/x 2",
    ]);
  });

  it("run each file once in make verify, and leave variants, installation and machines to make verify-release", () => {
    const files = ["e2e/x/a.long", "e2e/nodes/faults", "e2e/c.vm", "release/install/e", "e2e/security/policy.long"];
    const found = longTestsOf(
      files.map((name) => `test-cluster/${name}.test.ts`),
      () => "",
    );
    const namesIn = (target) =>
      found.filter((test) => test.target === target && test.name.includes("/")).map(({ name }) => name);
    expect(namesIn("verify")).to.deep.equal(["e2e/x/a.long", "e2e/nodes/faults"]);
    expect(namesIn("verify-release")).to.have.members([
      "thorough/e2e/x/a.long",
      "thorough/e2e/nodes/faults",
      "etcd/e2e/nodes/faults",
      "vm/e2e/c.vm",
      "release/install/e",
      "e2e/security/policy.long",
    ]);
  });

  it("belong together with the test code that they import, unless all tests of clusters share it", () => {
    const imports = [
      "#test-cluster/e2e/lan.ts",
      "./own.ts",
      "#net/x/testing/y.ts",
      "#net/x/z.ts",
      "#test-cluster/e2e/fixture.ts",
      "chai",
    ];
    const source = imports.map((name) => `import { a } from "${name}";`).join("\n");
    const { files } = longTestsOf(["test-cluster/e2e/a.long.test.ts"], () => source).find(
      ({ name }) => name === "e2e/a.long",
    );
    expect(files.slice(1)).to.deep.equal(["test-cluster/e2e/lan.ts", "test-cluster/e2e/own.ts", "net/x/testing/y.ts"]);
  });
});
