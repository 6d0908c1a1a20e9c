import { expect } from "chai";
import { checkServiceBody } from "#engine-api/translate/container/ignored-settings.ts";
import { fieldsOf } from "#engine-api/translate/fields.ts";
import { serviceFromDocker } from "#engine-api/translate/services.ts";
import { checkServiceSpec } from "#specs/service.ts";

const check = (container: object, task: object = {}): string[] => {
  const body = { Name: "a", TaskTemplate: { ContainerSpec: { Image: "i", ...container }, ...task } };
  checkServiceSpec(serviceFromDocker(body));
  return checkServiceBody(fieldsOf(body));
};

describe("settings of a service that have no effect", () => {
  for (const [container, task, error] of [
    [{ Isolation: "hyperv" }, {}, "ContainerSpec.Isolation: it is only for"],
    [{ Privileges: { CredentialSpec: { File: "a.json" } } }, {}, "CredentialSpec.File: it is only for"],
    [{ Hosts: ["db:10.0.0.1"] }, {}, 'Hosts: lines have the form "ADDRESS NAME"'],
    [{ Healthcheck: { Test: ["curl"] } }, {}, "Begin the list with CMD"],
    [{}, { LogDriver: { Name: "loki" } }, 'no log driver "loki"'],
  ] as const)
    it(`are refused: ${JSON.stringify({ ...container, ...task })}`, () =>
      expect(() => check(container, task)).to.throw(error));

  it("are accepted with the values that Docker's clients always send", () => {
    const Privileges = { CredentialSpec: { Config: "", File: "" } };
    expect(check({ Isolation: "default", Privileges, Hosts: ["10.0.0.1 db"] })).to.deep.equal([]);
  });

  it("only cause a warning if the service loses nothing", () =>
    expect(check({}, { Resources: { MemorySwappiness: 10 } })).to.have.lengthOf(1));
});
