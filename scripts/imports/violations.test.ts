import { expect } from "chai";
import { errorsInPicture } from "./picture.ts";
import { sourceOf } from "./sources.ts";
import { violationsOf } from "./violations.ts";

const sources = (files) => Object.entries(files).map(([path, text]) => sourceOf(path, text));
const importOf = (path) => `import { x } from "#${path}";`;
const COMMAND = "export const ls: Verb = () => {};";

describe("the import rules", () => {
  for (const [from, to] of [
    ["control-plane/api/control/a.ts", "dashboard/model/b.ts"],
    ["tsctl/status.ts", "dashboard/server/b.ts"],
    ["client/a.ts", "control-plane/api/control/b.ts"],
    ["diagnosis/sources/a.ts", "node-agent/b.ts"],
    ["dashboard/page/a.tsx", "diagnosis/sources/b.ts"],
    ["proto/model/a.ts", "specs/b.ts"],
    ["base/a.ts", "proto/model/b.ts"],
    ["tsctl/a.ts", "base/linux/b.ts"],
    ["net/plan/a.ts", "base/linux/b.ts"],
    ["new-folder/a.ts", "base/b.ts"],
  ])
    it(`refuse that ${from} imports ${to}`, () => {
      expect(violationsOf(sources({ [from]: importOf(to) }))[0]).to.include(`${from}: `);
    });

  it("allow the list of commands, the dashboard's command, and two ways to one file", () => {
    const files = {
      "tsctl/program.ts": importOf("tsctl/dashboard.ts") + importOf("proto/model/task.ts"),
      "tsctl/dashboard.ts": COMMAND + importOf("dashboard/server/start.ts") + importOf("proto/model/task.ts"),
      "proto/model/task.ts": importOf("base/errors.ts"),
    };
    expect(violationsOf(sources(files))).to.deep.equal([]);
  });

  it("refuse a command that imports another one, also through a third file", () => {
    const files = {
      "tsctl/a.ts": COMMAND + importOf("tsctl/b.ts"),
      "tsctl/b.ts": importOf("tsctl/c.ts"),
      "tsctl/c.ts": COMMAND,
    };
    expect(violationsOf(sources(files))[0]).to.include("tsctl/b.ts: imports the command tsctl/c.ts");
  });

  for (const line of [
    'import type { A } from "./a.ts";',
    'export * from "../client/a.ts";',
    'await import("./a.ts");',
    'import "./a.ts";',
  ])
    it(`refuse a cycle through ${line}`, () => {
      const files = {
        "client/a.ts": importOf("client/b.ts"),
        "client/b.ts": importOf("client/c.ts"),
        "client/c.ts": line,
      };
      expect(violationsOf(sources(files))[0]).to.include("client/a.ts → client/b.ts → client/c.ts → client/a.ts");
    });

  it("refuse system calls outside of their folders, and clocks in pure code", () => {
    const files = { "node-agent/storage/images/a.ts": 'import koffi from "koffi";', "proto/model/a.ts": "Date.now()" };
    expect(violationsOf(sources(files))).to.have.length(2);
  });
});

describe("the layers of the control plane", () => {
  const check = (from, to) => violationsOf(sources({ [`control-plane/${from}`]: importOf(`control-plane/${to}`) }));

  for (const [upper, lower] of [
    ["operations/a.ts", "orchestrator/rollout/b.ts"],
    ["api/control/handlers/a.ts", "nodes/dispatcher/b.ts"],
    ["nodes/dispatcher/a.ts", "nodes/identity/b.ts"],
    ["volumes/backup/a.ts", "volumes/move/b.ts"],
    ["manager/a.ts", "manager/recovery/b.ts"],
    ["store/log/etcd/a.ts", "store/log/raft/b.ts"],
  ])
    it(`let ${upper} import ${lower}, and refuse the opposite`, () => {
      expect(check(upper, lower)).to.deep.equal([]);
      expect(check(lower, upper)[0]).to.include("from a higher layer");
    });

  for (const folder of ["new", "volumes/new", "scheduler/new"])
    it(`refuse the unlisted folder ${folder}`, () => {
      expect(check(`${folder}/a.ts`, "state/b.ts")[0]).to.include(`control-plane/${folder} has no layer`);
    });
});

describe("the layers of the agent", () => {
  const check = (from, to) => violationsOf(sources({ [`node-agent/${from}`]: importOf(`node-agent/${to}`) }));

  for (const [upper, lower] of [
    ["main.ts", "migrations/b.ts"],
    ["migrations/a.ts", "api/b.ts"],
    ["tasks/reconcile/a.ts", "storage/images/b.ts"],
    ["network/reconciler/a.ts", "network/dns/b.ts"],
    ["cluster/session/a.ts", "config.ts"],
  ])
    it(`let ${upper} import ${lower}, and refuse the opposite`, () => {
      expect(check(upper, lower)).to.deep.equal([]);
      expect(check(lower, upper)[0]).to.include("from a higher layer");
    });
});

describe("the picture of the folders", () => {
  it("must have exactly the arrows of the code", () => {
    const code = sources({ "tsctl/a.ts": ["client/b.ts", "diagnosis/b.ts", "base/b.ts"].map(importOf).join("") });
    expect(errorsInPicture("  tsctl --> client & diagnosis", code)).to.deep.equal([]);
    expect(errorsInPicture("  tsctl -->|all| client\n  client --> tsctl", code)).to.deep.equal([
      'add "tsctl --> diagnosis" to the picture',
      'remove "client --> tsctl" from the picture',
    ]);
  });
});
