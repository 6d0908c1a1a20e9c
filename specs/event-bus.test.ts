import { expect } from "chai";
import { eventBusIssues } from "./event-bus.ts";

describe("event bus settings", () => {
  it("accept addresses of NATS servers, and refuse others and passwords in them", () => {
    const reasons = (...servers: string[]) =>
      eventBusIssues({ servers, credentials: "", ca: "" }).map(({ reason }) => reason);
    expect(reasons("nats://n1", "tls://n2.example.com:4222", "nats://[fd00::1]:4222")).to.deep.equal([]);
    expect(reasons("http://n1", "n1:4222", "nats://")).to.have.length(3);
    expect(reasons("nats://me:secret@n1")).to.deep.equal(["an address must not contain a user or a password"]);
  });

  it("refuse a CA for a connection without TLS", () => {
    const fields = (server: string) =>
      eventBusIssues({ servers: [server], credentials: "", ca: "ca" }).map(({ field }) => field);
    expect([fields("nats://n1"), fields("tls://n1")]).to.deep.equal([["eventBus.ca"], []]);
  });
});
