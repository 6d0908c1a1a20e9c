import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { expect } from "chai";
import { debianPromtool } from "#base/testing/debian-package.ts";
import { eventsOf } from "#control-plane/store/events/events-of.ts";
import type { Event } from "#proto/gen/control.ts";
import { certificateMetrics } from "./metrics.ts";
import { startLeader } from "./testing/leader.ts";

describe("the monitoring of certificates", function () {
  this.timeout(60_000);

  it("has events and metrics for a certificate and for a repeated failure", async () => {
    const leader = await startLeader();
    try {
      const events: Event[] = [];
      leader.state.watch((batch) => events.push(...eventsOf(leader.state, batch)));
      await leader.configure({ email: "ops@example.com", directory: "https://localhost:0/", caPem: "" });
      await leader.route("app.localhost", "*.example.com");
      const { notAfter } = await leader.issued("app.localhost");
      leader.skipTo((await leader.failed("*.example.com")).retryAt);
      await leader.failed("*.example.com", 2);
      const own = events.filter(({ type }) => type === "certificate").map(({ action, name }) => `${action} ${name}`);
      expect(own).to.have.members(["issue app.localhost", "fail *.example.com"]);
      expect(JSON.stringify(events)).not.to.contain("BEGIN");
      expect(certificateMetrics(leader.state)).to.deep.equal({
        expiries: { "app.localhost": notAfter / 1_000 },
        lifetimes: { "app.localhost": 91 * 86_400 },
        failing: { wildcard: 1 },
      });
    } finally {
      leader.stop();
    }
  });

  it("has alerts that pass their tests", () => {
    const promtool = debianPromtool();
    const output = execFileSync(promtool, ["test", "rules", join(import.meta.dirname, "testing/alerts.test.yaml")]);
    expect(String(output)).to.contain("SUCCESS");
  });
});
