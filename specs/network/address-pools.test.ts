import { expect } from "chai";
import { blockOf } from "#net/ipam/prefix.ts";
import { ClusterSpec } from "#proto/gen/types.ts";
import { withCheckedPools } from "./address-pools.ts";

const WIDE = ["10.0.0.0/8"];
const ALL_PRIVATE = [...WIDE, "172.16.0.0/12", "192.168.0.0/16"];

describe("the address pools of a new cluster", () => {
  /** Empty for the default pool. */
  const chosen = (routes: string[], spec: Partial<ClusterSpec> = {}): string[] => {
    const used = routes.map((prefix) => ({ block: blockOf(prefix), prefix, owner: "a route of this host" }));
    return withCheckedPools(ClusterSpec.fromPartial(spec), used).poolsV4;
  };

  it("are those that the routes leave free", () => {
    expect(chosen(["10.0.0.0/9"])).to.deep.equal([]);
    expect(chosen(WIDE)).to.deep.equal(["172.24.0.0/14", "192.168.128.0/17", "198.18.0.0/16"]);
    expect(chosen(["10.0.0.0/9", "10.128.0.0/9", "172.16.0.0/12"])).to.deep.equal([
      "192.168.128.0/17",
      "198.18.0.0/16",
    ]);
    expect(chosen(ALL_PRIVATE)).to.deep.equal(["198.18.0.0/16"]);
    expect(chosen([...ALL_PRIVATE, "198.18.0.0/15"])).to.deep.equal([]);
  });

  it("are the requested ones, unless a route covers them", () => {
    expect(chosen(WIDE, { poolsV4: ["10.200.0.0/16"] })).to.deep.equal(["10.200.0.0/16"]);
    expect(() => chosen(WIDE, { poolsV4: WIDE })).to.throw(/10\.0\.0\.0\/8 of a route of this host.*172\.24\.0\.0\/14/);
  });
});
