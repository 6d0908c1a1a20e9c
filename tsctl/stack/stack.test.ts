import { expect } from "chai";
import { fieldError } from "#base/errors.ts";
import { fakeControl } from "#client/testing/fake-control.ts";
import { type RollBackStackRequest, StackAction } from "#proto/gen/control.ts";
import { TaskState, TaskStatus } from "#proto/gen/types.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

const files = {
  "s.yaml": "services: { web: { image: $IMAGE }, api: { image: i:1, environment: { V: $IMAGE } } }",
};
const stack = (cluster: FakeCluster, verb: string, image: string, ...flags: string[]) =>
  tsctl(cluster, ["stack", verb, "-c", "s.yaml", ...flags, "s"], { files, env: { IMAGE: image } });

describe("stack plan", () => {
  const update = {
    ...{ kind: "service", name: "s_web", action: "update", replacesTasks: true },
    replaced: Array.from({ length: 12 }, (_, i) => ({ name: `s_web.${i + 1}`, node: "n1" })),
    changes: [
      { field: "image", before: "i:1", after: "i:2" },
      { field: "ports", before: "", after: "8080:80" },
      { field: "ports", before: "80:80", after: "" },
    ],
  };
  const plan = (actions: Partial<StackAction>[], ...flags: string[]) => {
    const planStack = async () => ({
      actions: actions.map((one) => StackAction.fromPartial(one)),
      planId: "p1",
      removedRestrictions: [],
    });
    const control = fakeControl({ planStack });
    return tsctl(new FakeCluster(), ["stack", "plan", "-c", "s.yaml", ...flags, "s"], {
      files,
      control,
      env: { IMAGE: "i:2" },
    });
  };

  it("shows the changes and exits with 1", async () => {
    const scaled = { kind: "service", name: "s_api", action: "update" };
    const unchanged = { kind: "network", name: "s_default", action: "unchanged" };
    const names = Array.from({ length: 10 }, (_, i) => `s_web.${i + 1} on n1`);
    const { code, out } = await plan([unchanged, update, scaled]);
    expect([code, out]).to.deep.equal([
      1,
      `update service s_web, replaces its tasks: ${names.join(", ")} and 2 more
  image: i:1 -> i:2
  ports: add 8080:80
  ports: remove 80:80
update service s_api, keeps its tasks

To deploy exactly this plan, add --plan-id p1 to \`tsctl stack deploy\`.
`,
    ]);
    const json = JSON.parse((await plan([update], "--format", "json")).out);
    expect([json.planId, json.actions[0].changes]).to.deep.equal(["p1", update.changes]);
  });

  it("exits with 0 without changes, and with 255 after an error", async () => {
    const { code, out } = await plan([{ kind: "network", name: "s_default", action: "unchanged" }]);
    expect([code, out]).to.deep.equal([0, "No changes\n"]);
    const failed = await tsctl(undefined, ["stack", "plan", "-c", "none.yaml", "s"]);
    expect([failed.code, failed.err]).to.deep.equal([
      255,
      "tsctl: can't read the stack file none.yaml: no such file\n",
    ]);
  });
});

describe("stack deploy", () => {
  const imageOf = (cluster: FakeCluster) =>
    [...cluster.services.values()].map(({ spec }) => spec!.task!.container!.image + spec!.task!.container!.env.V);

  it("waits until the services are stable, unless --detach is given", async () => {
    const cluster = new FakeCluster();
    expect((await stack(cluster, "deploy", "i:1")).out).to.contain("s_web: 1 out of 1 tasks, converged\n");
    expect((await stack(cluster, "deploy", "i:2", "--detach")).out).not.to.contain("out of");
    expect((await stack(cluster, "deploy", "i:2", "--detach=false")).out).to.contain("converged");
  });

  it("with --rollback-on-failure returns all services to their previous versions if one fails", async () => {
    const cluster = new FakeCluster();
    await stack(cluster, "deploy", "i:1");
    cluster.onTask = ({ spec }) =>
      spec!.container!.image === "i:bad" ? [{ state: TaskState.TASK_PENDING }] : [{ state: TaskState.TASK_RUNNING }];
    const flags = ["--rollback-on-failure", "--detach=false", "--timeout", "30s"];
    const { out, code } = await stack(cluster, "deploy", "i:bad", ...flags);
    expect(code).to.equal(124);
    expect(out).to.contain("Rolling back service s_web\nRolling back service s_api\n");
    expect(imageOf(cluster)).to.deep.equal(["i:1undefined", "i:1i:1"]);
    const detached = await stack(cluster, "deploy", "i:bad", "--rollback-on-failure", "--detach");
    expect(detached.err).to.contain("cannot be used with option '-d, --detach'");
  });

  it("also rolls back networks that it has recreated, and shows what was not possible", async () => {
    const cluster = new FakeCluster();
    await stack(cluster, "deploy", "i:1");
    const [web] = [...cluster.services.values()];
    const requests: RollBackStackRequest[] = [];
    const control = fakeControl({
      deployStack: async () => ({
        actions: [
          StackAction.fromPartial({ kind: "network", name: "s_default", action: "recreate", id: "n1" }),
          StackAction.fromPartial({ kind: "service", name: "s_web", action: "update", id: web!.id }),
        ],
      }),
      rollBackStack: async (request: RollBackStackRequest) => {
        requests.push(request);
        return { actions: [], warnings: ["network s_default was not rolled back: why"] };
      },
    });
    cluster.putTask({
      ...[...cluster.tasks.values()][0]!,
      status: TaskStatus.fromPartial({ state: TaskState.TASK_PENDING }),
    });
    const command = ["stack", "deploy", "-q", "-c", "s.yaml", "--rollback-on-failure", "--timeout", "1s", "s"];
    const { err } = await tsctl(cluster, command, { files, control, env: { IMAGE: "i:2" } });
    expect(err).to.contain("network s_default was not rolled back: why\n");
    expect(err).to.match(/The deployment of stack s has failed\n$/);
    expect(requests).to.deep.equal([{ networks: ["n1"], services: { [web!.id]: web!.specVersion } }]);
  });
});

describe("the name of a stack", () => {
  const run = async (name: string, ...argument: string[]) => {
    const named = { "s.yaml": `${name}\nservices: { web: { image: i } }` };
    const requests: string[] = [];
    const answer = async (request: { name: string }) => {
      requests.push(request.name);
      return { actions: [], planId: "p1" };
    };
    const control = fakeControl({ deployStack: answer, planStack: answer });
    const errors: string[] = [];
    for (const verb of ["deploy", "plan"]) {
      const command = ["stack", verb, "-c", "s.yaml", ...argument];
      errors.push((await tsctl(new FakeCluster(), command, { files: named, control })).err);
    }
    return { requests, errors };
  };

  it("is that of the command, or else that in the file", async () => {
    expect((await run("name: shop")).requests).to.deep.equal(["shop", "shop"]);
    expect((await run("name: shop", "other")).requests).to.deep.equal(["other", "other"]);
  });

  it("is required", async () => {
    const { requests, errors } = await run("");
    expect(requests).to.deep.equal([]);
    for (const error of errors) expect(error).to.contain('Add it to the command, or as "name:" to the file');
  });
});

describe("stack rm", () => {
  it("also waits for a stack with secrets", async () => {
    const cluster = new FakeCluster();
    const kinds = ["service", "network", "secret", "config"];
    const actions = kinds.map((kind) =>
      StackAction.fromPartial({ kind, name: `s_${kind}`, action: "remove", id: kind }),
    );
    const missing = async ({ ref }: { ref: string }) => {
      throw fieldError("not_found", "ref", `no ${ref}`, "See ls");
    };
    const control = { removeStack: async () => ({ actions }), getService: missing, getNetwork: missing };
    const ran = await tsctl(cluster, ["stack", "rm", "s"], { control: fakeControl(control) });
    expect(ran).to.deep.equal({ code: 0, err: "", out: kinds.map((kind) => `Removing ${kind} s_${kind}\n`).join("") });
  });
});

describe("stack files from a pipe", () => {
  it("have paths relative to the current folder", async () => {
    const yaml = "services: { web: { image: i, build: ./web } }";
    for (const path of ["-", "/dev/stdin", "/dev/fd/63"]) {
      const { out } = await tsctl(undefined, ["stack", "config", "-c", path], { files: { [path]: yaml } });
      expect(out, path).to.contain(`${process.cwd()}/web`);
    }
  });

  it("get mounts from `stack config` that are relative to the current folder", async () => {
    const files = { "sub/compose.yaml": "services: { web: { image: i, volumes: ['./data:/data'] } }" };
    const { out } = await tsctl(undefined, ["stack", "config", "-c", "sub/compose.yaml"], { files });
    expect(out).to.contain("./sub/data:/data");
  });
});

describe("stack config --format json", () => {
  const text = `
services:
  web: { image: "i:1", ports: ["8080:80"], secrets: [key], deploy: { restart_policy: { delay: 1s } } }
secrets:
  key: { environment: KEY }`;
  const config = (...flags: string[]) =>
    tsctl(undefined, ["stack", "config", "-c", "s.yaml", "--name", "shop", "--format", "json", ...flags], {
      files: { "s.yaml": text },
      env: { KEY: "password" },
    });

  it("prints the specs, without the data of secrets", async () => {
    const { out } = await config();
    expect(Object.keys(JSON.parse(out))).to.deep.equal(["name", "networks", "services"]);
    expect(JSON.parse(out)).to.nested.include({
      name: "shop",
      "networks[0].annotations.name": "shop_default",
      "services[0].annotations.name": "shop_web",
      "services[0].ports[0].mode": "ingress",
    });
    expect(out).not.to.contain("password").and.not.to.contain(btoa("password"));
  });

  it("needs the values of variables", async () => {
    const { code, err } = await config("--skip-interpolation");
    expect([code, err]).to.deep.equal([
      1,
      "tsctl: --skip-interpolation: specs can't contain variables. Leave it out, or use --format yaml.\n",
    ]);
  });
});
