import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import { joinCgroup, killCgroup, removeCgroup } from "#test-cluster/harness/namespaces/system.ts";

describe("killing the processes of a test node", () => {
  const node = `tswarm-paused-${process.pid}`;
  after(() => removeCgroup(node));

  it("ends a paused container too", async () => {
    const child = spawn("sleep", ["60"]);
    const ended = once(child, "exit");
    joinCgroup(`${node}/box`, child.pid);
    if (existsSync("/sys/fs/cgroup/freezer"))
      writeFileSync(`/sys/fs/cgroup/freezer/${node}/box/freezer.state`, "FROZEN");
    else writeFileSync(`/sys/fs/cgroup/${node}/box/cgroup.freeze`, "1");
    await killCgroup(node);
    expect(await ended).to.deep.equal([null, "SIGKILL"]);
  });
});
