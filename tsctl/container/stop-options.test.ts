import { expect } from "chai";
import { fieldError } from "#base/errors.ts";
import type { StopContainerRequest } from "#proto/gen/control.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

describe("the grace period of stop and restart", () => {
  for (const verb of ["stop", "restart"])
    it(`is given to ${verb} in seconds, with the flags of old and new versions of Docker`, async () => {
      const sent: (number | undefined)[] = [];
      const keep = async ({ graceMs }: StopContainerRequest) => {
        sent.push(graceMs);
        throw fieldError("not_found", "container", "there is none", "Create it");
      };
      const control = { stopContainer: keep, restartContainer: keep };
      for (const flag of ["-t", "--timeout", "--time"])
        await tsctl(new FakeCluster(), [verb, flag, "3", "box"], { control });
      expect(sent).to.deep.equal([3_000, 3_000, 3_000]);
    });
});
