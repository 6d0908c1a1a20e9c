import { expect } from "chai";
import type { ApplyError } from "#net/exec/reconciler.ts";
import { hostEndName } from "#net/model/ifname.ts";
import { describeError, errorsForTask } from "#node-agent/network/reconciler/task-errors.ts";
import { Network, Task } from "#proto/gen/types.ts";

const network = (id: string, driver: string, vni = 0, options: Record<string, string> = {}): [string, Network] => [
  id,
  Network.fromPartial({ id, vni, spec: { annotations: { name: id }, driver, options } }),
];
const NETWORKS = new Map([
  network("shop", "bridge", 0, { "com.docker.network.bridge.name": "shop0" }),
  network("app", "overlay", 4097),
]);
const task = (...networkIds: string[]): Task =>
  Task.fromPartial({ id: "t1", attachments: networkIds.map((networkId) => ({ networkId })) });
const error = (namespace: string, link: string): ApplyError => ({
  namespace,
  link,
  object: "",
  code: "conflict",
  reason: "",
});

describe("errors of an apply", () => {
  const cases: readonly [string, Task, ApplyError, boolean][] = [
    ["in its own namespace", task("app"), error("c-t1", "eth0"), true],
    ["in another container's namespace", task("app"), error("c-t2", "eth0"), false],
    ["in its overlay's namespace", task("app"), error("o-4097", "br0"), true],
    ["in another overlay's namespace", task("shop"), error("o-4097", "br0"), false],
    ["of its bridge on the host", task("shop"), error("", "shop0"), true],
    ["of another bridge on the host", task("app"), error("", "shop0"), false],
    ["of its overlay's gateway link", task("app"), error("", "tse4097"), true],
    ["of its veth end on the host", task("shop"), error("", hostEndName("c-t1", "eth0")), true],
    ["of another container's veth end on the host", task("shop"), error("", hostEndName("c-t2", "eth0")), false],
    ["of the host's rules, which all tasks need", task("app"), error("", ""), true],
  ];
  for (const [what, affected, failed, isAffected] of cases)
    it(`${isAffected ? "affect" : "do not affect"} a task: ${what}`, () => {
      expect(errorsForTask(affected, NETWORKS, [failed])).to.deep.equal(isAffected ? [failed] : []);
    });

  it("are described with the reason first", () => {
    const failed = { ...error("c-t1", "eth0"), object: "c-t1: link add eth0", reason: "there is no link eth1" };
    expect(describeError(failed)).to.equal("networking: there is no link eth1 (c-t1: link add eth0)");
  });
});
