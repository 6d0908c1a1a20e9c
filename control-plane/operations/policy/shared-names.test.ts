import { expect } from "chai";
import * as ops from "#control-plane/operations/index.ts";
import { refused, running, start } from "#control-plane/operations/testing/container-fixture.ts";
import { cluster, commit, ctx, service } from "#control-plane/operations/testing/network-fixture.ts";
import type { State } from "#control-plane/state/types.ts";
import { UpdateContainerRequest } from "#proto/gen/control.ts";

/** Creates a service that allows these clients, and returns its warnings about names. */
const create = (state: State, name: string, ...peers: string[]): string[] => {
  const policy = peers.length === 0 ? undefined : { allowFrom: { rules: peers.map((peer) => ({ peer })) } };
  const spec = service(name, [], { task: { container: { image: "localhost/web:1" }, policy } });
  const created = commit(state, (tx) => ops.createService(tx, ctx, { spec }));
  return ops.serviceWarnings(state, created).filter((text) => text.includes("matches both"));
};
const WARNING = "allow_from of db matches both the service and the container api. Rename or remove the container";

describe("a container with the name of a service", () => {
  it("is refused if a policy names the service, also by a rename", () => {
    const state = cluster();
    create(state, "api");
    create(state, "db", "api");
    expect(refused(() => start(state, running("api")))).to.include({ code: "name_conflict", field: "name" });
    const rename = UpdateContainerRequest.fromPartial({ ref: start(state, running("other")).id, name: "api" });
    expect(refused(() => commit(state, (tx) => ops.updateContainer(tx, ctx, rename))).reason).to.contain("its rights");
  });

  it("is accepted if no rule would match it by that name", () => {
    const state = cluster();
    create(state, "api");
    create(state, "db", "api", "network:bridge");
    for (const name of ["db", "API"]) expect(start(state, running(name)).name).to.equal(name);
  });

  it("causes a warning if the service comes later, and can still be changed", () => {
    const state = cluster();
    const { id } = start(state, running("api"));
    expect(create(state, "db", "api")).to.deep.equal([]);
    expect(create(state, "api")).to.deep.equal([WARNING]);
    const update = UpdateContainerRequest.fromPartial({ ref: id, pids: 50 });
    expect(commit(state, (tx) => ops.updateContainer(tx, ctx, update)).spec!.limits!.pids).to.equal(50);
  });

  it("causes a warning if the rule comes later", () => {
    const state = cluster();
    start(state, running("api"));
    expect(create(state, "api")).to.deep.equal([]);
    expect(create(state, "db", "api")).to.deep.equal([WARNING]);
  });
});
