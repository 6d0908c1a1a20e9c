import { expect } from "chai";
import { cgroupOptionsIn } from "./cgroup-options.ts";

describe("the options of cgroup v2", () => {
  const V1 = "36 30 0:31 / /sys/fs/cgroup/pids rw,nosuid shared:14 - cgroup cgroup rw,pids\n";
  const V2 = "35 24 0:30 / /sys/fs/cgroup rw,nosuid,relatime shared:9 - cgroup2 cgroup2";

  it("are those of the present mount", () => {
    const options = "nsdelegate,memory_recursiveprot";
    expect(cgroupOptionsIn(`${V1}${V2} rw,seclabel,${options}\n${V1}`)).to.equal(options);
    expect(cgroupOptionsIn(`${V2} rw\n`)).to.equal("");
    expect(cgroupOptionsIn(V1)).to.equal(undefined);
  });
});
