// These tests send no packet.
import { readFileSync } from "node:fs";
import { expect } from "chai";
import { Policy, PolicyMode, Workload } from "#proto/gen/policy.ts";
import { denialText } from "./denial.ts";
import { METADATA_ADDRESSES } from "./metadata.ts";
import { type Connection, verdictOf } from "./verdict.ts";

const [IPV4, IPV6] = METADATA_ADDRESSES as [string, string];
const NAME = "metadata.example";

const allowing = (peer: string, mode = PolicyMode.POLICY_ENFORCE): Policy =>
  Policy.fromPartial({ mode, allowTo: { rules: [{ peer }] } });
const to = (address: string, policy?: Policy, port = 80, protocol = "tcp"): Connection => ({
  from: { kind: "workload", workload: Workload.fromPartial({ name: "web", policy }) },
  to: { kind: "outside", address, dnsNames: [NAME] },
  ...{ protocol, port },
});

describe("a metadata service", () => {
  for (const [what, connection, outcome] of [
    ["no policy", to(IPV4), "denied"],
    ["IPv6 in capitals", to(IPV6.toUpperCase()), "denied"],
    ["outside", to(IPV4, allowing("outside")), "denied"],
    ["all addresses", to(IPV4, allowing("0.0.0.0/0")), "denied"],
    ["its name", to(IPV4, allowing(NAME)), "denied"],
    ["mode audit", to(IPV4, allowing("db", PolicyMode.POLICY_AUDIT)), "denied"],
    ["another service's address", to(IPV4, allowing(IPV6)), "denied"],
    ["Oracle's boot volume", to("169.254.0.2", undefined, 3260), "denied"],
    ["Oracle's block volumes", to("169.254.2.7", undefined, 3260), "denied"],
    ["the whole range of those", to("169.254.2.7", allowing("169.254.2.0/24"), 3260), "denied"],
    ["one of those", to("169.254.2.7", allowing("169.254.2.7"), 3260), "allowed"],
    ["its address", to(IPV4, allowing(IPV4)), "allowed"],
    ["its address as a prefix", to(IPV6, allowing(`${IPV6}/128`)), "allowed"],
    ["DNS", to(IPV4, undefined, 53), "allowed"],
    ["NTP", to(IPV4, undefined, 123, "udp"), "allowed"],
  ] as const)
    it(`is ${outcome} with ${what}`, () => expect(verdictOf(connection).outcome).to.equal(outcome));

  it("has a remedy with its address, also if the client has used a name", () => {
    const { remedy } = denialText(to(IPV4), verdictOf(to(IPV4)), () => true);
    expect(remedy).to.contain(`--allow-to-add ${IPV4},port=80 --allow-to-add nodes --allow-to-add outside web`);
  });

  it("is in the manual", () => {
    const page = readFileSync(new URL("../../docs/reference/policy.md", import.meta.url), "utf8");
    for (const address of METADATA_ADDRESSES) expect(page).to.contain(`\`${address}\``);
  });
});
