import { expect } from "chai";
import { driftSentence } from "#proto/model/drift-sentence.ts";
import { withResolverNotices } from "./resolver-notices.ts";

describe("failing resolvers", () => {
  it("are notices of the doctor, with the setting that names them", async () => {
    const forwarder = {
      failing: async () => [{ address: "192.0.2.53", found: "does not answer", since: 1, hasFallback: false }],
    };
    const doctor = { examine: async () => ({ findings: [], notices: [], checked: 1, durationUs: 1 }) };
    const owned = [{ forwarder }, { forwarder, task: { id: "t", name: "web.1" } }];
    const { findings, notices } = await withResolverNotices(doctor, () => owned).examine();
    expect(findings).to.eql([]);
    expect(notices.map(driftSentence)).to.eql([
      "The DNS server 192.0.2.53 of this node does not answer; repair it, or name another one in /etc/resolv.conf",
      "The DNS server 192.0.2.53 of web.1 does not answer; repair it, or name another one with --dns",
    ]);
  });
});
