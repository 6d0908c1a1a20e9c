import { expect } from "chai";
import { fieldsOf } from "#engine-api/translate/fields.ts";
import { InfoResponse } from "#proto/gen/node.ts";
import { checkResources } from "./resource-checks.ts";

const info = InfoResponse.fromPartial({
  description: { resources: { nanoCpus: 4e9 } },
  onlineCpus: "0-2,4",
  onlineMems: "0",
});

describe("the resources of a container", () => {
  it("may be all of the node", () => {
    checkResources(fieldsOf({ NanoCpus: 4e9, CpusetCpus: "4,0-2", CpusetMems: "0", MemoryReservation: 6 << 20 }), info);
  });

  for (const [host, words] of [
    [{ CpusetCpus: "2-4" }, "Requested CPUs are not available - requested 2-4, available: 0-2,4"],
    [{ CpusetMems: "1" }, "Requested memory nodes are not available"],
    [{ NanoCpus: 5e9 }, "Range of CPUs is from 0.01 to 4.00"],
    [{ MemoryReservation: 5 }, "Minimum memory reservation allowed is 6MB"],
    [{ CpuShares: -1 }, "CpuShares: -1 is negative"],
  ] as const)
    it(`can't be ${JSON.stringify(host)}`, () => {
      expect(() => checkResources(fieldsOf(host), info)).to.throw(words);
    });
});
