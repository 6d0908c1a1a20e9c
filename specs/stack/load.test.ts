// biome-ignore-all lint/suspicious/noTemplateCurlyInString: stack files have variables with this syntax
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import type { Stack } from "#specs/stack/parse.ts";
import { renderStack } from "#specs/stack/render.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

type Files = Readonly<Record<string, string>>;

/** Reads the files `names` of a folder /stacks, which has all `files`. */
const load = (files: Files, names = ["a.yaml"], more: Partial<Parameters<typeof parseStack>[1]> = {}): Stack =>
  parseStack(
    names.map((name) => ({ name: names.length === 1 ? "" : name, text: files[name]! })),
    {
      name: "s",
      directory: "/stacks",
      readFile: (path) => {
        const text = files[path.replace("/stacks/", "")];
        if (text === undefined) throw new Error("no such file");
        return Buffer.from(text);
      },
      ...more,
    },
  );

const issues = (files: Files, names?: string[]): string[] => {
  try {
    load(files, names);
  } catch (error) {
    return TswarmError.from(error).issues.map(({ field, reason }) => `${field.replace(/, column \d+/, "")}: ${reason}`);
  }
  return [];
};

const container = ({ services }: Stack, index = 0) => services[index]!.task!.container!;
const names = ({ services }: Stack) => services.map(({ annotations }) => annotations!.name);

/** A file with one service, with these lines. */
const service = (lines: string): string => `services:\n  a:\n${lines.trim().replace(/^/gm, "    ")}\n`;

describe("files that are made to take long", () => {
  it("are refused if they include the same files again and again", () => {
    const chain = Array.from({ length: 40 }, (_, i) => [`${i}.yaml`, `include: [${i + 1}.yaml, ${i + 1}.yaml]`]);
    const files = { ...Object.fromEntries(chain), "40.yaml": "networks: {}" };
    expect(issues(files, ["0.yaml"])).to.deep.equal(["include: more than 1000 files are included"]);
  });

  it("are refused if they have a long chain of services that extend each other", () => {
    const chain = Array.from({ length: 60 }, (_, i) => `  s${i + 1}: {extends: s${i}}\n`).join("");
    expect(issues({ "a.yaml": `services:\n  s0: {image: web}\n${chain}` })).to.deep.equal([
      "extends: more than 50 services extend each other",
    ]);
  });

  it("are read if they have many variables, or many spaces", () => {
    const many = Array.from({ length: 50_000 }, (_, i) => `A${i}=${i}\n`).join("");
    const files = { "a.yaml": service("image: web:${A49999}"), ".env": `${many}B=x${" ".repeat(1_000_000)}y\n` };
    expect(container(load(files)).image).to.equal("web:49999");
  });
});

describe("files with another encoding than UTF-8", () => {
  const loadWith = (name: string): (() => Stack) => {
    const bytes = Buffer.from("PASSWORD=schön", "latin1");
    const readFile = (path: string): Buffer => {
      if (path !== `/stacks/${name}`) throw Object.assign(new Error("no such file"), { code: "ENOENT" });
      return bytes;
    };
    return () => load({ "a.yaml": service("image: i\nenv_file: web.env") }, ["a.yaml"], { readFile });
  };

  it("are refused, because their characters would be lost", () => {
    expect(loadWith("web.env")).to.throw(`can't read "/stacks/web.env": it is not a text in UTF-8`);
    expect(loadWith(".env")).to.throw("/stacks/.env: it is not a text in UTF-8 (line 1). Save it as UTF-8.");
  });
});

describe("the variable COMPOSE_PROJECT_NAME", () => {
  const labelOf = (text: string, more: Parameters<typeof load>[2]): string | undefined =>
    container(
      load({ "a.yaml": `${text}\n${service("image: i\nlabels:\n  stack: $COMPOSE_PROJECT_NAME")}` }, ["a.yaml"], more),
    ).labels.stack;

  it("is the name of the stack, as in Compose", () => {
    expect(labelOf("name: shop", {})).to.equal("s");
    expect(labelOf("name: shop", { name: "" })).to.equal("shop");
    expect(labelOf("name: $USER-shop", { name: "", env: { USER: "me" } })).to.equal("me-shop");
    expect(labelOf("", { name: "" })).to.equal("stacks");
  });

  it("does not depend on the user's environment", () => {
    expect(labelOf("", { env: { COMPOSE_PROJECT_NAME: "other" } })).to.equal("s");
  });

  it("has the value of the last file that names the stack", () => {
    const files = { "a.yaml": `name: a\n${service("image: i\nuser: $COMPOSE_PROJECT_NAME")}`, "b.yaml": "name: b" };
    expect(container(load(files, ["a.yaml", "b.yaml"], { name: "" })).user).to.equal("b");
  });
});

describe("several stack files", () => {
  for (const [what, base, over, expected] of [
    ["environment", "{ A: 1, B: 1 }", "[B=2, C=x=y]", { A: "1", B: "2", C: "x=y" }],
    ["environment", "[A=1, B]", "{ A: , D: 4 }", { A: "shell", D: "4" }],
    ["sysctls", "{ net.core.somaxconn: 1 }", "[net.core.somaxconn=2]", { "net.core.somaxconn": "2" }],
    ["command", "[a, b]", "c d", ["c", "d"]],
    ["entrypoint", "[a]", "[b]", ["b"]],
    ["dns", "1.1.1.1", "[2.2.2.2, 1.1.1.1]", ["2.2.2.2", "1.1.1.1"]],
    ["extra_hosts", "{ h: 1.1.1.1 }", '["h:fd00::1"]', ["h:1.1.1.1", "h:fd00::1"]],
    ["extra_hosts", "{ h: [1.1.1.1, 1.1.1.2] }", "{ i: 1.1.1.3 }", ["h:1.1.1.1", "h:1.1.1.2", "i:1.1.1.3"]],
    ["cap_add", "[NET_ADMIN]", "!override [SYS_TIME]", ["SYS_TIME"]],
    ["cap_add", "[NET_ADMIN]", "!reset []", []],
    ["cap_add", "[NET_ADMIN]", "", ["NET_ADMIN"]],
    ["user", "a", "b", "b"],
    ["user", "a", "!reset null", ""],
  ] as const)
    it(`merge ${what}: ${base} and ${over}`, () => {
      const files = { "a.yaml": service(`image: i\n${what}: ${base}`), "b.yaml": service(`${what}: ${over}`) };
      const spec = container(load(files, ["a.yaml", "b.yaml"], { env: { A: "shell" } }));
      const { env, sysctls, args, command, dns, hosts, capAdd, user } = spec;
      const values = { environment: env, sysctls, command: args, entrypoint: command, dns, extra_hosts: hosts };
      expect({ ...values, cap_add: capAdd, user }[what]).to.deep.equal(expected);
    });

  it("replace mounts, ports, secrets and subnets with the same key", () => {
    const a = `${service(`
image: i
volumes: [data:/data, "./conf:/etc/app:ro", /x]
ports: ["8080:80", "81:81"]
secrets: [key]
networks: [default]
deploy: { replicas: 2, labels: [a=b], placement: { constraints: [node.role==worker] } }`)}
networks: { default: { ipam: { config: [{ subnet: 10.1.0.0/24 }] } } }
volumes: { data: }
secrets: { key: { external: true }, other: { external: true } }`;
    const b = `${service(`
volumes: [{ type: bind, source: ./new, target: /data }]
ports: [{ target: 80, published: "8080" }, "82:82"]
secrets: [{ source: other, target: key }]
networks: { default: { aliases: [www] }, back: }
deploy: { labels: { a: c }, placement: { constraints: [node.role!=manager] } }`)}
networks: { back: , default: { ipam: { config: [{ subnet: 10.1.0.0/24, gateway: 10.1.0.9 }] } } }`;
    const stack = load({ "a.yaml": a, "sub/b.yaml": b }, ["a.yaml", "sub/b.yaml"]);
    const [spec] = stack.services;
    expect(container(stack).mounts.map(({ source, target }) => `${source}:${target}`)).to.deep.equal([
      "/stacks/conf:/etc/app",
      ":/x",
      // Paths in all files are relative to the first one.
      "/stacks/new:/data",
    ]);
    expect(spec!.ports.map(({ published, target }) => [published, target])).to.deep.equal([
      [81, 81],
      [8080, 80],
      [82, 82],
    ]);
    expect(container(stack).secrets.map(({ name, target }) => [name, target])).to.deep.equal([["other", "key"]]);
    expect(spec!.task!.networks.map(({ target, aliases }) => [target, aliases])).to.deep.equal([
      ["s_default", ["a", "www"]],
      ["s_back", ["a"]],
    ]);
    expect(spec).to.include({ replicas: 2 });
    expect(spec!.annotations!.labels).to.include({ a: "c" });
    expect(spec!.task!.placement!.constraints).to.deep.equal(["node.role==worker", "node.role!=manager"]);
    expect(stack.networks[0]!.ipam.map(({ gateway }) => gateway)).to.deep.equal(["10.1.0.9"]);
  });

  it("can remove a service of an earlier file", () => {
    const files = {
      "a.yaml": "services: { web: { image: i, depends_on: [debug] }, debug: { image: i } }",
      "b.yaml": "services: { debug: !reset null, web: { depends_on: !reset null } }",
    };
    const { services } = load(files, ["a.yaml", "b.yaml"]);
    expect(services.map(({ annotations }) => annotations!.name)).to.deep.equal(["s_web"]);
  });

  it("have all their services, and errors name the file", () => {
    const files = { "a.yaml": service("image: i"), "b.yaml": "services:\n  b: { image: i, usr: x }" };
    expect(issues(files, ["a.yaml", "b.yaml"])).to.deep.equal(["services.b.usr, line 2 of b.yaml: is unknown"]);
    expect(issues({ ...files, "b.yaml": "services: [" }, ["a.yaml", "b.yaml"])[0]).to.match(/^line 1 of b.yaml: /);
    expect(issues({ ...files, "b.yaml": service("user: x\nstop_signal: 9 9") }, ["a.yaml", "b.yaml"])[0]).to.match(
      /^services\.a\.stop_signal, line 4 of b.yaml: /,
    );
    expect(names(load({ ...files, "b.yaml": "services: { b: { image: i } }" }, ["a.yaml", "b.yaml"]))).to.deep.equal([
      "s_a",
      "s_b",
    ]);
  });
});

describe("extends", () => {
  const common = `
services:
  base:
    extends: root
    volumes: [./data:/data]
    environment: { A: base, B: base }
  root: { image: "i:\${TAG:-1}", labels: { team: core } }`;

  it("takes keys from services of the same and other files", () => {
    const a = `
services:
  a:
    extends: { service: base, file: common/x.yaml }
    environment: { B: own }
  b: { extends: { service: a }, user: me }`;
    const stack = load({ "a.yaml": a, "common/x.yaml": common });
    expect(names(stack)).to.deep.equal(["s_a", "s_b"]);
    for (const index of [0, 1]) {
      expect(container(stack, index)).to.deep.include({ image: "i:1", env: { A: "base", B: "own" } });
      expect(container(stack, index).labels).to.include({ team: "core" });
      // Paths are relative to the file that contains them.
      expect(container(stack, index).mounts[0]).to.include({ source: "/stacks/common/data" });
    }
    expect(container(stack, 1).user).to.equal("me");
  });

  it("names the places of problems", () => {
    const a = "services:\n  a: { extends: { service: base, file: x.yaml } }\n  b: { extends: c }\n  c: { extends: b }";
    expect(issues({ "a.yaml": a })[0]).to.equal('services.a.extends.file, line 2: can\'t read "x.yaml": no such file');
    const found = issues({ "a.yaml": a, "x.yaml": "services:\n  base:\n    image: i\n    usr: x" });
    expect(found).to.include("services.a.usr, line 4 of x.yaml: is unknown");
    expect(found).to.include("services.b.extends, line 3: the service extends itself");
    expect(issues({ "a.yaml": service("extends: x") })[0]).to.contain('line 3: there is no service "x"');
  });
});

describe("include", () => {
  it("adds the services of other files, with their own folders and variables", () => {
    const files = {
      ".env": "TAG=outer\nOUTER=1",
      "a.yaml":
        "include: [db/db.yaml, { path: [m.yaml, n.yaml], env_file: m.env }]\nservices: { a: { image: a:$TAG } }",
      "db/db.yaml": 'services: { db: { image: "db:$TAG$INNER$OUTER", volumes: [./data:/data] } }',
      "db/.env": "TAG=inner\nINNER=2",
      "m.yaml": "services: { m: { image: i, user: $USER_NAME } }",
      "n.yaml": "services: { m: { image: j } }",
      "m.env": "USER_NAME=me",
    };
    const stack = load(files);
    expect(names(stack)).to.deep.equal(["s_db", "s_m", "s_a"]);
    expect(container(stack, 0)).to.include({ image: "db:outer21" });
    expect(container(stack, 0).mounts[0]).to.include({ source: "/stacks/db/data" });
    expect(container(stack, 1)).to.include({ image: "j", user: "me" });
    expect(container(stack, 2)).to.include({ image: "a:outer" });
  });

  it("refuses services with the same name, missing files and circles", () => {
    const a = "include: [b.yaml, c.yaml]\nservices: { a: { image: i } }";
    expect(
      issues({ "a.yaml": a, "b.yaml": "services: { a: { image: j } }", "c.yaml": "include: [c.yaml]" }),
    ).to.deep.equal([
      "services.a, line 2: an included file has a service with this name",
      "include[0], line 1 of c.yaml: the file includes itself",
    ]);
    expect(issues({ "a.yaml": a, "c.yaml": "" })[0]).to.contain('can\'t read "b.yaml"');
  });
});

describe("profiles", () => {
  const files = {
    "a.yaml": `
services:
  web: { image: i, depends_on: { db: { required: false } } }
  debug: { image: i, profiles: [debug, all], environment: { X: "\${REQUIRED:?}" } }
  db: { image: i, profiles: [all] }`,
  };
  for (const [profiles, env, expected] of [
    [[], {}, ["s_web"]],
    [["debug"], { REQUIRED: "1" }, ["s_web", "s_debug"]],
    [[], { REQUIRED: "1", COMPOSE_PROFILES: "x, all" }, ["s_web", "s_debug", "s_db"]],
    [["*"], { REQUIRED: "1" }, ["s_web", "s_debug", "s_db"]],
    [["none"], { COMPOSE_PROFILES: "all" }, ["s_web"]],
  ] as const)
    it(`select ${expected.join(", ")} with ${JSON.stringify([profiles, env])}`, () =>
      expect(names(load(files, undefined, { profiles, env }))).to.deep.equal(expected));

  it("can't be missing on all services", () =>
    expect(issues({ "a.yaml": service("image: i\nprofiles: [x]") })).to.deep.equal([
      "services, line 1: all services have profiles that are not active",
    ]));
});

describe("variables from .env", () => {
  it("have less weight than the shell, and may have quotes and comments", () => {
    const files = {
      ".env": `
# comment
A=1
B="two words" # comment
export C='$A'
D=$A\${B}
E=pa$$ # comment
H=5$
F="a\\nb"
G=file`,
      "a.yaml": service("image: i\nenvironment: [A=$A, B=$B, C=$C, D=$D, E=$E, F=$F, G=$G, H=$H, A]"),
    };
    expect(container(load(files, undefined, { env: { G: "shell" } })).env).to.deep.equal({
      ...{ A: "1", B: "two words", C: "$A", D: "1two words", E: "pa$", F: "a\nb", G: "shell", H: "5$" },
    });
  });

  it("may have several lines or dollars, and the last value of a name counts", () => {
    const files = {
      ".env": 'A=1\nKEY="-----BEGIN\nMII=\n-----END" # comment\nA=2\nB=pa$word\nC="a\\$A$A"',
      "a.yaml": service('image: i\nenvironment: { A: "$A", KEY: "$KEY", B: "$B", C: "$C" }'),
    };
    expect(container(load(files)).env).to.deep.equal({
      A: "2",
      KEY: "-----BEGIN\nMII=\n-----END",
      B: "pa$word",
      C: "a$A2",
    });
  });
});

describe("the merged stack file", () => {
  it("has the same meaning as the original files", () => {
    const a = `
name: shop
version: "3.8"
x-common: &common { image: "i:$TAG", restart: always }
services:
  web:
    <<: *common
    environment: { A: "5", B: 022, C: "$$x", D: "~", E: "", F: yes, G: "a: b #c", TAG: , UNSET: }
    command: |
      echo "$$HOME"
      exit
    volumes: [/srv/data:/data, data:/d]
    env_file: web.env
    profiles: [p]
  other: { image: i, profiles: [q] }
  listed: { image: i, environment: [TAG, UNSET, X=] }
volumes: { data: , gone: { name: g } }
configs: { c: { file: ./c.txt } }
x-tests: [{ from: web, to: listed }]`;
    const files = { "a.yaml": a, "b.yaml": "volumes: { gone: !reset null }", "web.env": "Z=1", "c.txt": "text" };
    const options = { name: "", env: { TAG: "7" }, profiles: ["p"] };
    const stack = load(files, ["a.yaml", "b.yaml"], options);
    const text = renderStack(stack);
    expect(text)
      .to.match(/^name: shop\n/)
      .and.to.contain("x-tests:\n  - from: web\n")
      .and.not.to.match(/x-common|gone|other|profiles/);
    const again = load({ ...files, "c.yaml": text }, ["c.yaml"], { name: "", directory: "/elsewhere" });
    for (const key of ["name", "services", "networks", "files"] as const)
      expect(again[key], key).to.deep.equal(stack[key]);
  });
});

describe("the build section of a service", () => {
  it("is merged, and has an absolute context", () => {
    const files = {
      "a.yaml": "include: [sub/c.yaml]\nservices: {a: {build: web}, b: {build: {context: 'git@h:r', args: [A=1]}}}",
      "b.yaml": "services: {a: {build: {target: t}}, b: {build: {args: {B: 2}}}}",
      "sub/c.yaml": "services: {c: {build: {target: u}}}",
    };
    expect(renderStack(load(files, ["a.yaml", "b.yaml"])).replace(/\s+/g, " "))
      .to.contain("a: build: context: /stacks/web target: t")
      .and.contain("b: build: context: 'git@h:r' args: A: 1 B: 2")
      .and.contain("c: build: target: u context: /stacks/sub");
  });

  it("has secrets that the cluster does not store", () => {
    const { files } = load({
      "a.yaml": "services: {a: {build: {secrets: [x, y]}, secrets: [y]}}\nsecrets: {x: {content: c}, y: {content: c}}",
    });
    expect(files.map(({ annotations }) => annotations!.name)).to.deep.equal(["s_y"]);
  });
});
