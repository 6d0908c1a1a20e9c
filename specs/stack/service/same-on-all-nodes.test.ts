import { expect } from "chai";
import type { Issue } from "#base/errors.ts";
import { updatedService } from "#engine-api/translate/service-update.ts";
import { serviceSpecToDocker } from "#engine-api/translate/services.ts";
import { dataOfService } from "#proto/model/data.ts";
import { parseMount, renderMount } from "#specs/flags/mounts.ts";
import { renderStack } from "#specs/stack/render.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

describe("a mount that is the same on all nodes", () => {
  const parse = (mount: string) =>
    parseStack(`services: { a: { image: i, volumes: [{ ${mount}, target: /d }] } }`, { name: "s" });
  const bind = (value: boolean) => parse(`type: bind, source: /srv, x-same-on-all-nodes: ${value}`);

  it("is no data, also in the output of stack config", () => {
    const stack = bind(true);
    expect([dataOfService({ spec: stack.services[0] }), stack.warnings]).to.eql([[], []]);
    expect(parseStack(renderStack(stack), { name: "s" }).services).to.eql(stack.services);
  });

  it("replaces no task if the key is false", () =>
    expect(bind(false).services).to.eql(parse("type: bind, source: /srv").services));

  it("is read and shown in the form of --mount", () => {
    const issues: Issue[] = [];
    const text = "type=bind,source=/srv,target=/d,same-on-all-nodes";
    const mount = parseMount("--mount", text, issues);
    expect([mount.sameOnAllNodes, renderMount(mount), issues]).to.eql([true, text, []]);
    expect(parseMount("--mount", `${text}=false`, issues).sameOnAllNodes).to.equal(undefined);
  });

  it("stays when a Docker client adds another mount", () => {
    const stored = bind(true).services[0]!;
    const body = JSON.parse(JSON.stringify(serviceSpecToDocker(stored)));
    body.TaskTemplate.ContainerSpec.Mounts.unshift({ Type: "bind", Source: "/a", Target: "/a" });
    const { mounts } = updatedService(stored, body).task!.container!;
    expect(mounts.map(({ sameOnAllNodes }) => sameOnAllNodes)).to.eql([undefined, true]);
  });

  for (const mount of ["type: tmpfs", "type: volume"])
    it(`is refused for ${mount} without a source`, () =>
      expect(() => parse(`${mount}, x-same-on-all-nodes: true`)).to.throw("only bind mounts and named volumes"));
});
