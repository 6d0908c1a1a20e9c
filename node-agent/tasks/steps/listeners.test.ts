import { expect } from "chai";
import { ALL_PORTS_MS, awaitedPorts } from "#node-agent/tasks/steps/listeners.ts";

describe("the ports for which a new task waits", () => {
  const [WEB, TLS, DNS] = ["80/tcp", "443/tcp", "53/udp"];
  const published = [WEB, TLS, DNS];

  it("are none if no earlier task has listened", () => {
    expect(awaitedPorts({ published, former: [], open: [] }, 0)).to.eql([]);
  });

  it("are those on which an earlier task has listened", () => {
    expect(awaitedPorts({ published, former: [WEB, DNS], open: [WEB] }, 0)).to.eql([DNS]);
    expect(awaitedPorts({ published, former: [WEB, DNS], open: [WEB, DNS] }, 0)).to.eql([]);
  });

  it("need not all be open after a while, but one of them must", () => {
    expect(awaitedPorts({ published, former: [WEB, TLS], open: [WEB] }, ALL_PORTS_MS)).to.eql([]);
    expect(awaitedPorts({ published, former: [WEB], open: [] }, ALL_PORTS_MS)).to.eql([WEB]);
  });

  it("are any of the new ones if the service has changed its ports", () => {
    expect(awaitedPorts({ published, former: ["8000/tcp"], open: [] }, 0)).to.eql(published);
    expect(awaitedPorts({ published, former: ["8000/tcp"], open: [TLS] }, 0)).to.eql([]);
  });
});
