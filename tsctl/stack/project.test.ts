import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { unpackTree } from "#proto/file-tree.ts";
import { draftStack, finishStack } from "#specs/stack/parse.ts";
import { renderStack } from "#specs/stack/render.ts";
import { writeProject } from "#test-cluster/harness/write-project.ts";
import { projectIn } from "./project.ts";

describe("shipping the files of a stack", () => {
  let root = "";
  before(() => {
    root = mkdtempSync(join(tmpdir(), "project-"));
  });
  after(() => rmSync(root, { recursive: true }));

  const read = (text, files, { before, ships = true } = {}) => {
    const directory = join(mkdtempSync(join(root, "clone-")), "shop");
    mkdirSync(directory);
    writeProject(directory, files);
    const deployed = new Map(before?.services.map((spec) => [spec.annotations.name, spec]));
    const draft = draftStack([{ name: "", text }], { name: "s", directory, env: { HOME: "/home/a", PWD: directory } });
    return finishStack(draft, ships ? projectIn(directory) : undefined, deployed);
  };
  const ship = (volumes, files = {}, { more, services, ...options } = {}) =>
    read(JSON.stringify({ services: { app: { image: "i", volumes }, ...services }, ...more }), files, options);
  const chosen = (choice, source = "./d", target = "/d") => ({ type: "bind", source, target, "x-ship": choice });
  const choices = ({ shipments }) => shipments.map(({ source, choice }) => `${source.path} ${choice}`);
  const containerOf = ({ services }, i = 0) => services[i].task.container;
  const pathsIn = ({ files }) => unpackTree(files[0].data).map(({ path }) => path);

  it("makes configs of content, volumes of the rest, and leaves the nodes' paths", () => {
    const mounts = [
      "./a.conf:/a:ro",
      "./html/:/h/:ro",
      "../b:/b:ro",
      "./data/db:/db",
      "./up:/up",
      "/srv:/srv",
      "~/x:/x",
    ];
    const stack = ship(mounts, { "a.conf": "", "html/i": "1", "../b/c": "2", "up/.gitkeep": "" });
    expect(containerOf(stack).configs.map(({ target, shippedFrom }) => `${shippedFrom}:${target}`)).to.eql([
      "./a.conf:/a",
      "./html:/h",
      "../b:/b",
    ]);
    expect(containerOf(stack).mounts.map(({ source }) => source)).to.eql(["s_data-db", "s_up", "/srv", "/home/a/x"]);
    expect(stack.warnings).to.have.length(1);
    expect(stack.warnings[0]).to.include("this machine: ~/x.");
  });

  it("gives the same specs for another clone, and for the output of stack config", () => {
    const files = { "d/b": "1", "d/a": "2" };
    const first = ship(["./d:/e", chosen("copy"), "./v:/v"], files);
    const again = read(renderStack(first), files);
    expect(renderStack(first)).to.include("x-ship-files");
    expect([again.services, again.files]).to.eql([first.services, first.files]);
  });

  it("copies what waits for data, and gives the same again", () => {
    const services = { b: { image: "i", user: "7", volumes: ["./own:/own"] } };
    const mounts = ["./acme.json:/a", "./d:/d", "./certs:/c:ro"];
    const files = { "acme.json": "", "d/a/.gitkeep": "", "certs/": "", "own/": "" };
    const before = ship(mounts, files, { services });
    expect(choices(before)).to.eql(["./acme.json copy", "./d copy", "./certs empty", "./own copy"]);
    expect(ship(mounts, files, { services, before }).services).to.eql(before.services);
  });

  const REPLICAS = [
    ["on one node", { replicas: 2 }, {}, "true", /run on one node, so that they share the files: \.\/d\./],
    ["apart if they are global", { mode: "global" }, {}, undefined, /don't share these: \.\/d\./],
    ["apart if a node has only one", { replicas: 2, placement: { max_replicas_per_node: 1 } }, {}, undefined, /don't/],
    ["apart if the label says so", { replicas: 2 }, { labels: { "tswarm.same-node": false } }, "false", /^$/],
    ["apart with NFS", { replicas: 2 }, { driver_opts: { type: "nfs", device: "nas:/d" } }, undefined, /^$/],
  ];
  for (const [title, deploy, volume, label, warning] of REPLICAS)
    it(`keeps replicas that share a folder in Compose ${title}`, () => {
      const services = { b: { image: "i", deploy, volumes: ["./d:/d"] } };
      const stack = ship([], {}, { services, more: { volumes: { d: volume } } });
      expect(containerOf(stack, 1).mounts[0].labels["tswarm.same-node"]).to.equal(label);
      expect(stack.warnings.join()).to.match(warning);
    });

  it("refuses a path of Windows, and a name in another encoding", () => {
    expect(() => ship([".\\d:/d"], { "d/a": "1" })).to.throw(/backslash/);
    const directory = mkdtempSync(join(root, "latin-"));
    writeFileSync(Buffer.from(`${directory}/grüße`, "latin1"), "1");
    expect(() => projectIn(directory).pack(directory, { emptied: new Set() })).to.throw(/not UTF-8/);
  });

  it("uses the volume that the file defines for a source", () => {
    const more = { volumes: { d: { name: "prod", external: true } } };
    expect(containerOf(ship(["./d:/d"], {}, { more })).mounts[0].source).to.equal("prod");
  });

  it("keeps the names of volumes", () => {
    const { mounts } = containerOf(ship(["../data:/a", "./.data:/b", "./my data:/c"]));
    expect(mounts.map(({ source }) => source)).to.eql(["s_data-1bbbc6", "s_data-2ff7ad", "s_my-data-08392e"]);
  });

  it("leaves out .git and the local data of volumes", () => {
    const stack = ship(["./a:/app:ro", chosen("volume", "./a/d", "/app/d")], {
      "a/.git/HEAD": "x",
      "a/d/db": "x",
      "a/e/": "",
    });
    expect([pathsIn(stack), stack.warnings]).to.eql([["", "d", "e"], []]);
  });

  it("gives volumes_from and x-backup the result", () => {
    const more = { volumes: { d: { "x-backup": { schedule: "0 3 * * *" } } } };
    const stack = ship(
      ["./d:/d", "./f:/f"],
      { f: "1" },
      { more, services: { b: { image: "i", volumes_from: ["app:ro"] } } },
    );
    expect(stack.services[0].backups[0].volume).to.equal("s_d");
    expect(containerOf(stack, 1).mounts[0]).to.include({ source: "s_d", readOnly: true });
    expect(containerOf(stack, 1).configs).to.eql(containerOf(stack).configs);
  });

  for (const [warning, mounts, files] of [
    ["writes to these will fail: ./d", ["./d:/d"], { "d/f": "1" }],
    ["no service writes to them: ./typo", ["./typo:/d:ro"]],
    ["ships the whole project", [".:/app:ro"], { f: "1" }],
    ["absolute paths: ./d", ["$PWD/d:/d"]],
    ["./d/e is separate from ./d", ["./d:/d", "./d/e:/e"]],
  ])
    it(`warns: ${warning}`, () => expect(ship(mounts, files).warnings.join()).to.include(warning));

  const half = randomBytes(500 << 10);
  for (const [error, mounts, files] of [
    ["./d/l: a link leads out", ["./d:/d"], { "d/l": { link: "../../x" } }],
    ["./d: a link leads out", ["./d:/d"], { "../x/f": "1", d: { link: "../x" } }],
    ["./l/f: a link leads out", ["./l/f:/d"], { "../x/f": "1", l: { link: "../x" } }],
    ["absolute path /etc", ["./d:/d"], { "d/l": { link: "/etc" } }],
    ["./b: the stack would ship more than 900 KiB", ["./a:/a", "./b:/b"], { a: half, b: half }],
    ["more than 16 MiB", ["./a:/a"], { a: Buffer.alloc(17 << 20) }],
    ["which another mount has", ["./a/b:/a", "./a-b:/b"]],
    ["another mount of ./d has x-ship: volume", [chosen("volume"), chosen("bind", "./d", "/e")]],
    ["Use one of: read-only", [chosen("yes")]],
    ["./d does not exist", [{ ...chosen(), bind: { create_host_path: false } }]],
    ["it does not exist", [chosen("copy")]],
  ])
    it(`refuses: ${error}`, () => expect(() => ship(mounts, files)).to.throw(error));

  describe("that is deployed", () => {
    const FULL = { "d/f": "1" };

    it("keeps a volume after a local run has filled the folder", () => {
      const stack = ship(["./d:/d"], FULL, { before: ship(["./d:/d"]) });
      expect(choices(stack)).to.eql(["./d volume"]);
      expect(stack.warnings.join()).to.include("./d does not reach the containers");
      const before = ship(["./d:/d:ro"], FULL, { before: stack });
      expect(choices(ship(["./d:/d"], FULL, { before }))).to.eql(["./d volume"]);
    });

    it("ships what was forgotten at first", () => {
      expect(choices(ship(["./d:/d:ro"], FULL, { before: ship(["./d:/d:ro"]) }))).to.eql(["./d read-only"]);
      expect(choices(ship(["./d:/d"], { d: "1" }, { before: ship(["./d:/d"]) }))).to.eql(["./d read-only"]);
    });

    it("refuses a clone that lacks shipped files", () => {
      for (const files of [{}, { "d/.gitkeep": "" }])
        for (const mount of ["./d:/d", "./d:/moved:ro", "./typo:/d"])
          expect(() => ship([mount], files, { before: ship(["./d:/d"], FULL) })).to.throw("has no files");
    });

    it("refuses a forgotten flag, unless the mount chooses the node", () => {
      for (const before of [ship(["./d:/d"]), ship(["./d:/d"], FULL)]) {
        expect(() => ship(["./d:/moved"], {}, { before, ships: false })).to.throw("Add --ship-files");
        expect(containerOf(ship([chosen("bind")], {}, { before, ships: false })).mounts[0].type).to.equal("bind");
      }
    });

    it("hides data only if the mount chooses that", () => {
      const named = ship(["db:/d"], {}, { more: { volumes: { db: {} } } });
      for (const before of [named, ship(["./old:/d"]), ship(["./d:/d"], {}, { ships: false })]) {
        for (const files of [{}, { d: "" }, FULL])
          expect(() => ship(["./d:/d"], files, { before })).to.throw("would hide");
        expect(choices(ship([chosen("volume")], {}, { before }))).to.eql(["./d volume"]);
      }
    });
  });
});
