import { expect } from "chai";
import { ClusterSpec } from "#proto/gen/types.ts";
import { type PoolFlags, withPoolFlags } from "#tsctl/cluster/pool-flags.ts";

describe("the flags of tsctl cluster update for address pools", () => {
  const spec = ClusterSpec.fromPartial({ poolsV4: ["10.0.0.1/8", "junk"], poolV4Prefix: 24, poolsV6: ["fd11::/48"] });
  const changed = (flags: PoolFlags): unknown[] => {
    const { poolsV4, poolV4Prefix, poolsV6 } = withPoolFlags(spec, flags);
    return [poolsV4, poolV4Prefix, poolsV6];
  };

  it("change nothing if they are absent", () => expect(withPoolFlags(spec, {})).to.deep.equal(spec));

  it("add pools before the others, each once", () =>
    expect(changed({ defaultAddrPool: ["172.24.0.0/14", "FD22:0::/48", "172.24.0.0/14", "10.0.0.0/8"] })).to.deep.equal(
      [["172.24.0.0/14", "10.0.0.0/8", "junk"], 24, ["fd22::/48", "fd11::/48"]],
    ));

  it("remove pools in any spelling, and refuse unknown ones", () => {
    const flags = { defaultAddrPoolRm: ["10.0.0.0/8", "junk"], defaultAddrPoolMaskLength: "26" };
    expect(changed(flags)).to.deep.equal([[], 26, ["fd11::/48"]]);
    expect(() => changed({ defaultAddrPoolRm: ["10.0.0.0/9"] })).to.throw(/--default-addr-pool-rm: .*10\.0\.0\.0\/9/);
  });
});
