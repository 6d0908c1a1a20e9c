import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import * as ops from "#control-plane/operations/index.ts";
import { resolveTask, resolveWriter } from "#control-plane/operations/references.ts";
import { cluster, commit, ctx, network, service } from "#control-plane/operations/testing/network-fixture.ts";
import { orchestrate } from "#control-plane/orchestrator/orchestrate.ts";
import type { State } from "#control-plane/state/types.ts";
import { SharedFileSpec } from "#proto/gen/types.ts";

const deploy = (state: State, names: readonly string[], more: object = {}) =>
  commit(state, (tx) => {
    const services = names.map((name) => service(`s_${name}`, [{ target: "back" }], { replicas: 2 }));
    return finish(ops.deployStack(tx, ctx, { name: "s", networks: [], services, prune: false, ...more }));
  });

describe("a dot in the name of a service", () => {
  const running = (...names: string[]): State => {
    const state = cluster();
    const services = deploy(state, names).map(({ id }) => id);
    commit(state, (tx) => orchestrate(tx, ctx, { services, nodes: [] }));
    return state;
  };

  it("leaves the service and its tasks their names", () => {
    const state = running("php8", "php8.3");
    expect(resolveTask(state, "s_php8.3.1")).to.include({ serviceName: "s_php8.3", slot: 1 });
    expect(resolveTask(state, "s_php8.2")).to.include({ serviceName: "s_php8", slot: 2 });
    expect(resolveWriter(state, "s_php8.3")).to.have.keys("service");
    expect(() => resolveTask(state, "s_php8.3")).to.throw("It is a service");
  });

  it("makes commands ask for an id if a task of another service has the same name", () => {
    const state = running("php8", "php8.2");
    for (const find of [resolveTask, resolveWriter])
      expect(() => find(state, "s_php8.2")).to.throw("is the name of a service and of a task of s_php8");
  });

  for (const [name, message] of Object.entries({
    "tasks.web": 'begins with "tasks."',
    "10.0.0.1": 'begins with "10."',
    "web.": "is not a DNS name",
    "web.-a": "is not a DNS name",
  }))
    it(`is refused in ${name}`, () => {
      expect(() => deploy(cluster(), [name])).to.throw(message);
      expect(() => ops.createService(cluster().begin(), ctx, { spec: service(name, []) })).to.throw(message);
    });
});

describe("names in a stack that differ only in case", () => {
  const file = (name: string, secret: boolean) =>
    SharedFileSpec.fromPartial({ annotations: { name }, secret, data: Buffer.from(name) });

  it("are refused with both of them", () => {
    expect(() => deploy(cluster(), ["web", "Web"])).to.throw("services s_web and s_Web count as one");
    const networks = [network("s_a"), network("s_A")];
    expect(() => deploy(cluster(), [], { networks })).to.throw("networks s_a and s_A count as one");
    const files = [file("s_key", true), file("s_Key", true)];
    expect(() => deploy(cluster(), [], { files })).to.throw("secrets s_key and s_Key count as one");
  });

  it("may belong to different kinds", () => {
    expect(deploy(cluster(), ["key"], { files: [file("s_KEY", true), file("s_Key", false)] })).to.have.length(3);
  });
});
