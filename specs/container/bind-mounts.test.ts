import { expect } from "chai";
import type { Issue } from "#base/errors.ts";
import { Mount } from "#proto/gen/types.ts";
import { checkPropagation, withDefaultPropagation } from "#specs/container/bind-mounts.ts";
import { parseMount, renderMount } from "#specs/flags/mounts.ts";

describe("bind mounts", () => {
  const parse = (fields: string) => {
    const issues: Issue[] = [];
    return { mount: parseMount("--mount", `type=bind,src=/a,dst=/b,${fields}`, issues), issues };
  };

  for (const [fields, recursive] of [
    ["bind-recursive=enabled", undefined],
    ["bind-recursive=disabled", "disabled"],
    ["ro,bind-recursive=writable", "writable"],
    ["ro,bind-recursive=readonly,bind-propagation=rprivate", "readonly"],
    ["bind-nonrecursive", "disabled"],
    ["bind-nonrecursive=false", undefined],
  ] as const)
    it(`accept ${fields}`, () => {
      const { mount, issues } = parse(fields);
      expect([mount.recursive, issues]).to.deep.equal([recursive, []]);
      expect(parseMount("--mount", renderMount(mount), [])).to.deep.equal(mount);
    });

  for (const [fields, reason] of [
    ["bind-recursive=yes", "is not possible"],
    ["bind-recursive=readonly", "needs a read-only mount"],
    ["bind-recursive=writable", "needs a read-only mount"],
    ["ro,bind-recursive=readonly,bind-propagation=rslave", "would be writable"],
  ] as const)
    it(`refuse ${fields}`, () => expect(parse(fields).issues[0]?.reason).to.include(reason));

  it("follow the node if they overlap the data folder, unless they must stay read-only", () => {
    const bind = (source: string, more: Partial<Mount> = {}) => Mount.fromPartial({ type: "bind", source, ...more });
    const mounts = [
      ...["/", "/var/", "/var/d/x", "/var/d2"].map((path) => bind(path)),
      bind("/", { recursive: "readonly" }),
    ];
    const found = mounts.map((mount) => withDefaultPropagation(mount, "/var/d").propagation);
    expect(found).to.deep.equal(["rslave", "rslave", "rslave", "", ""]);
    expect(() => checkPropagation(bind("/", { propagation: "private" }), "/var/d")).to.throw("rslave or rshared");
  });
});
