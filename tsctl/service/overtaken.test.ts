import { expect } from "chai";
import { Service, ServiceSpec, UpdateState } from "#proto/gen/types.ts";
import { askedBy, askedWhole, changesBetween, overtakenIn } from "./overtaken.ts";

const service = (specVersion, container, more = {}, task = {}) =>
  Service.fromPartial({ specVersion, spec: ServiceSpec.fromPartial({ task: { container, ...task }, ...more }) });
const update = (before, after) => ({
  service: after,
  changes: changesBetween(before.spec, after.spec),
  isWhole: false,
});

describe("a change that others follow", () => {
  const first = service(1, { image: "web:1", env: { V: "1", OLD: "1" } });
  const asked = update(first, service(2, { image: "web:2", env: { V: "2" } }));

  for (const [name, container, fields] of [
    ["the same spec", { image: "web:2", env: { V: "2" } }, []],
    ["another variable", { image: "web:2", env: { V: "2", W: "1" } }, []],
    ["a rollback", first.spec.task.container, ["image", "environment"]],
    ["another value", { image: "web:2", env: { V: "3" } }, ["environment"]],
    ["the return of a removed variable", { image: "web:2", env: { V: "2", OLD: "2" } }, ["environment"]],
    ["another image", { image: "web:3", env: { V: "2" } }, ["image"]],
  ])
    it(`is ${fields.length > 0 ? "" : "not "}overtaken by ${name}`, () => {
      expect(overtakenIn(asked, service(3, container))).to.have.members(fields);
    });

  it("is not overtaken by another item of a list", () => {
    const withPorts = (version, ...targets) =>
      service(version, {}, { ports: targets.map((target) => ({ target, published: target })) });
    const removal = update(withPorts(1, 80), withPorts(1));
    expect([90, 80].map((port) => overtakenIn(removal, withPorts(1, port)))).to.deep.equal([[], ["ports"]]);
  });

  it("is overtaken if a rollback undoes --force", () => {
    expect(overtakenIn(askedWhole(service(2, {}, {}, { forceUpdate: 1 })), service(3, {}))).to.deep.equal(["--force"]);
  });

  it("as a deployment is overtaken by other tasks, but not by scaling or a rotation", () => {
    const withSecret = (id, more = {}) => ({ secrets: [{ id, name: "key", target: "key" }], ...more });
    const whole = askedWhole(service(2, withSecret("a")));
    expect(overtakenIn(whole, service(2, withSecret("a"), { replicas: 5 }))).to.deep.equal([]);
    expect(overtakenIn(whole, service(3, withSecret("b")))).to.deep.equal([]);
    expect(overtakenIn(whole, service(3, withSecret("a", { env: { W: "1" } })))).to.deep.equal(["environment"]);
  });

  it("as a deployment of a secret is overtaken by its former version, but not by a later one", () => {
    const using = (version, id) => service(version, { secrets: [{ id, name: "key", target: "key" }] });
    const updateStatus = { state: UpdateState.UPDATE_UPDATING, stable: { specVersion: 1 } };
    const whole = askedWhole({ ...using(2, "b"), previousSpec: using(1, "a").spec, updateStatus });
    expect(["a", "b", "c"].map((id) => overtakenIn(whole, using(3, id)))).to.deep.equal([["secrets"], [], []]);
  });

  it("as a deployment is overtaken before it has read the service", () => {
    const read = service(3, {});
    expect(overtakenIn(askedBy({ changes: [], specVersion: 2 }, read), read)).to.not.deep.equal([]);
    for (const specVersion of [3, undefined])
      expect(overtakenIn(askedBy({ changes: [], specVersion }, read), read)).to.deep.equal([]);
  });
});
