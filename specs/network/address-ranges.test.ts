import { expect } from "chai";
import { ingressSubnetIssues, transitRangeIssues } from "./address-ranges.ts";

describe("address ranges", () => {
  for (const [range, reason] of [
    ["172.31.240.0/20", undefined],
    ["100.64.0.0/10", undefined],
    ["", "is not a subnet"],
    ["10.0.0.1/16", "host bits"],
    ["10.0.0.0/24", "too small"],
    ["fd00::/20", "not an IPv4"],
    ["127.0.0.0/16", "loopback"],
    ["255.255.0.0/16", "broadcast"],
  ] as const)
    it(`transit range "${range}": ${reason ?? "accepted"}`, () => {
      const issues = transitRangeIssues("--transit-range", range);
      expect(issues.map(({ field }) => field)).to.deep.equal(reason === undefined ? [] : ["--transit-range"]);
      if (reason !== undefined) expect(issues[0]!.reason).to.include(reason);
    });

  it("names the smallest transit range at once", () => {
    expect(transitRangeIssues("--transit-range", "10.9.0.0/30")[0]!.remedy).to.include("/22 or larger");
  });

  it("refuses an ingress subnet that overlaps a route of the host", () => {
    const routes = ["192.168.50.0/24", "fd77::/64"];
    expect(ingressSubnetIssues("", ["172.30.0.0/20"], routes)).to.deep.equal([]);
    expect(ingressSubnetIssues("", ["192.168.0.0/16", "fd77::/64"], routes).map(({ reason }) => reason)).to.deep.equal([
      "192.168.0.0/16 overlaps 192.168.50.0/24, a route of this host",
      "fd77::/64 overlaps fd77::/64, a route of this host",
    ]);
  });

  for (const [subnets, reason] of [
    [["172.30.0.0/20", "fd00:5::/64"], undefined],
    [["nonsense"], "is not a subnet"],
    [["10.1.0.0/16", "10.2.0.0/16"], "several subnets"],
    [["249.116.0.0/16"], "reserved for the transit"],
    [["251.1.0.0/16"], "reserved for network policies"],
    [["fd74:7377:6172:6e::/64"], "reserved for network policies"],
  ] as const)
    it(`ingress subnets ${subnets.join(" ")}: ${reason ?? "accepted"}`, () => {
      const issues = ingressSubnetIssues("--ingress-subnet", subnets);
      expect(issues).to.have.length(reason === undefined ? 0 : 1);
      if (reason !== undefined) expect(issues[0]!.reason).to.include(reason);
    });
});
