import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { parse } from "yaml";
import { unpackTree } from "#proto/file-tree.ts";
import { dataOfService } from "#proto/model/data.ts";
import { draftStack, finishStack } from "#specs/stack/parse.ts";
import { renderStack } from "#specs/stack/render.ts";
import { possibleLeftovers } from "#specs/stack/shipping/ship.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";
import { writeProject } from "#test-cluster/harness/write-project.ts";
import { projectIn } from "./project.ts";

describe("shipping the files of a stack", () => {
  let root = "";
  before(() => {
    root = mkdtempSync(join(tmpdir(), "project-"));
  });
  after(() => rmSync(root, { recursive: true }));

  /** Without `ships`, it is the stack that 0.4.0 has deployed by default. `left` are the volumes of a removed stack. */
  const read = (text, files, { before, ships = true, left = () => [], at } = {}) => {
    const directory = at ?? join(mkdtempSync(join(root, "clone-")), "shop");
    if (at === undefined) mkdirSync(directory);
    writeProject(directory, files);
    const options = { name: "s", directory, env: { HOME: "/home/a", PWD: directory } };
    if (!ships) return parseStack(text, options);
    const services = new Map(before?.services.map((spec) => [spec.annotations.name, spec]));
    const draft = draftStack([{ name: "", text }], options);
    const possible = possibleLeftovers(draft.sources.local, { stack: "s", volumes: draft.volumes }, services);
    return finishStack(draft, projectIn(directory), { services, volumes: new Set(left(possible)) });
  };
  /** The mounts that a refusal offers. */
  const offersOf = (refused) => {
    try {
      refused();
    } catch ({ message }) {
      return [...message.matchAll(/\{ type: bind.*? \}/g)].map(([line]) => parse(line));
    }
    return expect.fail("it was accepted");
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
    const again = read(renderStack(first, first), files);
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
    ["apart if they are global", { mode: "global" }, {}, undefined, /^$/],
    ["apart if a node has only one", { replicas: 2, placement: { max_replicas_per_node: 1 } }, {}, undefined, /^$/],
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
    ["no service writes to them: ./typo", ["./typo:/d:ro"]],
    ["ships the whole project", [".:/app:ro"], { f: "1" }],
    ["absolute paths: ./d", ["$PWD/d:/d"]],
    ["./d/e is separate from ./d", ["./d:/d", "./d/e:/e"]],
  ])
    it(`warns: ${warning}`, () => expect(ship(mounts, files).warnings.join()).to.include(warning));

  const half = randomBytes(500 << 10);
  for (const [error, mounts, files] of [
    ["./d/l: a link leads out", ["./d:/d:ro"], { "d/l": { link: "../../x" } }],
    ["./d: a link leads out", ["./d:/d"], { "../x/f": "1", d: { link: "../x" } }],
    ["./l/f: a link leads out", ["./l/f:/d"], { "../x/f": "1", l: { link: "../x" } }],
    ["absolute path /etc", ["./d:/d:ro"], { "d/l": { link: "/etc" } }],
    ["./b: the stack would ship more than 900 KiB", ["./a:/a", "./b:/b"], { a: half, b: half }],
    ["more than 16 MiB", ["./a:/a"], { a: Buffer.alloc(17 << 20) }],
    ["which another mount has", ["./a/b:/a", "./a-b:/b"]],
    ["another mount of ./d has x-ship: volume", [chosen("volume"), chosen("bind", "./d", "/e")]],
    ["Use one of: read-only", [chosen("yes")]],
    ["./d does not exist", [{ ...chosen(), bind: { create_host_path: false } }]],
    ["it does not exist", [chosen("copy")]],
  ])
    it(`refuses: ${error}`, () => expect(() => ship(mounts, files)).to.throw(error));

  const filesAt = (folder, names) => Object.fromEntries(names.split(" ").map((name) => [`${folder}/${name}`, "1"]));
  for (const [mount, names, outcome] of [
    ["./mysql:/var/lib/mysql", "ibdata1 auto.cnf shop/a.ibd", "copy"],
    ["./pg:/pg", "18/docker/PG_VERSION 18/docker/postgresql.conf", "copy"],
    ["./g:/var/lib/grafana", "grafana.db plugins/a/module.js", "copy"],
    ["./uploads:/app/public/files", "cat.jpg", "copy"],
    ["./x:/x", "app.sqlite3", "copy"],
    ["./src:/app", "main.py settings.yaml logo.png", "read-only"],
    ["./mysql:/etc/mysql/conf.d", "my.cnf", "read-only"],
    ["./db:/docker-entrypoint-initdb.d", "1.sql", "read-only"],
    ["./certs:/etc/nginx/certs", "site.pem", "read-only"],
    ["./x:/x", "notes", undefined],
    ["./config:/config", "configuration.yaml", undefined],
    ["./app:/app", "manage.py db.sqlite3", undefined],
    ["./app:/app", "main.go db/PG_VERSION", undefined],
    ["./wp:/var/www/html", "index.php wp-content/uploads/cat.jpg", undefined],
    ["./dags:/var/lib/airflow/dags", "daily.py", undefined],
    ["./le:/etc/letsencrypt", "renewal/a.conf", undefined],
  ])
    it(`${outcome ? `takes ${outcome}` : "asks"} for ${mount} with ${names}`, () => {
      const [source] = mount.split(":");
      const files = filesAt(source, names);
      const taken = outcome ? [mount] : offersOf(() => ship([mount], files));
      expect(taken.flatMap((each) => choices(ship([each], files)))).to.eql(
        (outcome ? [outcome] : ["read-only", "copy"]).map((choice) => `${source} ${choice}`),
      );
    });

  it("keeps data out of the release, so that any clone gives the same specs", () => {
    const mounts = ["./mysql:/var/lib/mysql", "./app.db:/app.db", chosen("copy")];
    const before = ship(mounts, { "mysql/ibdata1": Buffer.alloc(20 << 20), "app.db": "1", "d/a.py": "1" });
    expect([before.files, before.shipments.map(({ streamed }) => streamed.as)]).to.eql([
      [],
      [undefined, "file", undefined],
    ]);
    for (const files of [{}, { "mysql/ibdata1": "2", "app.db": "2", "d/b": "2" }])
      expect(ship(mounts, files, { before }).services).to.eql(before.services);
  });

  it("puts the first files into the release if each node gets a volume", () => {
    const services = { b: { image: "i", deploy: { mode: "global" }, volumes: ["./uploads:/u"] } };
    expect(pathsIn(ship([], { "uploads/a": "1" }, { services }))).to.eql(["", "a"]);
    const before = ship([], {}, { services });
    expect(ship([], { "uploads/a": "1" }, { services, before }).services).to.eql(before.services);
  });

  it("leaves out the folders that other mounts hide from all containers", () => {
    const files = {
      "a/main.js": "1",
      "a/node_modules/x.db": Buffer.alloc(17 << 20),
      "a/.venv/python": { link: "/usr" },
    };
    const mounts = ["./a:/app/", "/app/node_modules", { type: "tmpfs", target: "/app/.venv" }];
    expect(pathsIn(ship(mounts, files))).to.eql(["", ".venv", "main.js", "node_modules"]);
    const services = { b: { image: "i", volumes: ["./a:/b:ro", "/b/.venv"] } };
    expect(() => ship(mounts, files, { services })).to.throw();
  });

  it("ties no replica to a folder for logs, unless another service needs it", () => {
    const web = { image: "i", deploy: { replicas: 2 }, volumes: ["./logs:/var/log/nginx"] };
    const before = ship([], {}, { services: { web } });
    expect([dataOfService({ spec: before.services[1] }), before.warnings]).to.eql([[], []]);
    expect(ship([], { "logs/a.log": "1" }, { services: { web }, before }).services).to.eql(before.services);
    expect(dataOfService({ spec: ship(["./logs:/in:ro"], {}, { services: { web } }).services[1] })).to.have.length(1);
  });

  it("keeps a path that is the same on all nodes", () =>
    expect(choices(ship([{ ...chosen(), "x-same-on-all-nodes": true }]))).to.eql(["./d bind"]));

  describe("that is deployed", () => {
    const FULL = { "d/f": "1" };

    it("keeps a volume after a local run has filled the folder", () => {
      const stack = ship(["./d:/d"], FULL, { before: ship(["./d:/d"]) });
      expect(choices(stack)).to.eql(["./d volume"]);
      const before = ship(["./d:/d:ro"], FULL, { before: stack });
      expect(choices(ship(["./d:/d"], FULL, { before }))).to.eql(["./d volume"]);
    });

    it("asks if code has appeared in the folder of a volume, also of a removed stack", () => {
      for (const cluster of [{ before: ship(["./d:/d"]) }, { left: () => ["s_d"] }]) {
        const offers = offersOf(() => ship(["./d:/d"], { "d/index.html": "1" }, cluster));
        expect(offers).to.eql([chosen("read-only"), chosen("volume")]);
      }
    });

    it("keeps files read-only after a local run has added data", () => {
      const before = ship(["./d:/d"], { "d/a.py": "1" });
      expect(choices(ship(["./d:/d"], { "d/a.py": "1", "d/a.db": "1" }, { before }))).to.eql(["./d read-only"]);
    });

    it("ships what was forgotten at first", () => {
      expect(choices(ship(["./d:/d:ro"], FULL, { before: ship(["./d:/d:ro"]) }))).to.eql(["./d read-only"]);
      expect(choices(ship(["./d:/d"], { d: "1" }, { before: ship(["./d:/d"]) }))).to.eql(["./d read-only"]);
    });

    it("refuses a clone that lacks shipped files", () => {
      for (const files of [{}, { "d/.gitkeep": "" }])
        for (const mount of ["./d:/d", "./d:/moved:ro", "./typo:/d"])
          expect(() => ship([mount], files, { before: ship(["./d:/d:ro"], FULL) })).to.throw("has no files");
    });

    for (const [mount, files, other] of [
      ["./d:/d", {}, "volume"],
      ["./d:/d", { "d/PG_VERSION": "1" }, "copy"],
      ["./d:/d", { "d/a.py": "1" }, "read-only"],
      ["./d:/d:ro", FULL, "read-only"],
    ])
      it(`offers the node's path and ${other} if ${mount} is a bind mount`, () => {
        const before = ship([mount], files, { ships: false });
        const offers = offersOf(() => ship([mount], files, { before }));
        expect(offers.flatMap((offer) => choices(ship([offer], files, { before })))).to.eql([
          "./d bind",
          `./d ${other}`,
        ]);
      });

    it("asks if a removed stack has left data at the node's path", () => {
      const left = (possible) => possible.filter((name) => name.startsWith("bind."));
      // Paths in /tmp are no data.
      expect(offersOf(() => ship(["./d:/d"], {}, { left, at: "/no/project" }))).to.eql([
        chosen("bind"),
        chosen("volume"),
      ]);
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
