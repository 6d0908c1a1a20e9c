import { expect } from "chai";
import { Workload } from "#proto/gen/policy.ts";
import { Task } from "#proto/gen/types.ts";
import { METADATA_ADDRESSES } from "#specs/policy/metadata.ts";
import { metadataServices } from "./metadata.ts";

const ADDRESS = METADATA_ADDRESSES[0]!;
const allowing = (peer: string) => ({ allowTo: { rules: [{ peer }] } });
const byId = <T extends { readonly id: string }>(items: T[]) => new Map(items.map((item) => [item.id, item]));

describe("metadataServices", () => {
  it("opens an address to the tasks whose present policy names it", () => {
    const tasks = [
      { id: "named", serviceId: "s1" },
      { id: "outside", serviceId: "s2" },
      { id: "former", serviceId: "s3", spec: { policy: allowing(ADDRESS) } },
      { id: "standalone", spec: { policy: allowing(ADDRESS) } },
      { id: "plain" },
    ].map((task) => Task.fromPartial(task));
    const workloads = [
      { id: "s1", policy: allowing(ADDRESS) },
      { id: "s2", policy: allowing("outside") },
    ].map((workload) => Workload.fromPartial(workload));
    const { openTo } = metadataServices({ tasks: byId(tasks), workloads: byId(workloads) });
    expect(openTo).to.deep.equal({ named: [ADDRESS], standalone: [ADDRESS] });
  });
});
