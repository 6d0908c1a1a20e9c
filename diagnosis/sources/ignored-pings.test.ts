import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { fakeControl } from "#client/testing/fake-control.ts";
import { DoctorResponse, ProbeKind, type ProbeRequest, ProbeResult } from "#proto/gen/control.ts";
import { PortProtocol } from "#proto/gen/types.ts";
import { CLOSED_PORT } from "#proto/model/silent-path.ts";
import { ignoredPings, pingFilter } from "./ignored-pings.ts";

describe("an unanswered ping", () => {
  for (const [code, isReported] of [
    ["forbidden", false],
    ["unavailable", true],
  ] as const)
    it(`stays a finding if its test is ${code}, ${isReported ? "with" : "without"} an error`, async () => {
      const error = new TswarmError(code, "no");
      const control = fakeControl({
        listNodes() {
          throw error;
        },
      });
      const answer = DoctorResponse.fromPartial({ findings: [{ kind: "path" }] });
      const errors: unknown[] = [];
      expect(await pingFilter(control, (each) => errors.push(each))(answer)).to.equal(answer);
      expect(errors).to.eql(isReported ? [error] : []);
    });

  for (const [what, ping, closed, open, isIgnored, ports] of [
    ["a server that drops pings", "timeout", "refused", "answered", true, [CLOSED_PORT]],
    ["a server that accepts only its port", "timeout", "timeout", "answered", true, [CLOSED_PORT, 80]],
    ["a server that rejects all but its port", "unreachable", "refused", "answered", true, [CLOSED_PORT, 80]],
    ["a client that rejects everything", "blocked", "refused", "refused", false, [CLOSED_PORT, 80]],
    ["a dead path", "timeout", "timeout", "timeout", false, [CLOSED_PORT, 80]],
  ] as const)
    it(`is ${isIgnored ? "harmless" : "a failure"} for ${what}`, async () => {
      const tried: number[] = [];
      const control = fakeControl({
        async *probe({ probes }: ProbeRequest) {
          for (const [index, { kind, port, sourcePort }] of probes.entries()) {
            // Agents refuse a series with the source port 0.
            if (kind === ProbeKind.PROBE_SERIES) expect(sourcePort).to.equal(undefined);
            if (kind !== ProbeKind.PROBE_SOCKETS) tried.push(port);
            const sockets = [{ protocol: PortProtocol.TCP, port: 80 }];
            const series = { rttUs: [open === "timeout" ? 0 : 300], refused: open === "refused" ? [0] : [] };
            yield ProbeResult.fromPartial({ index, outcome: closed, sockets, series });
          }
        },
      });
      const ignored = await ignoredPings(control, [{ client: "a", server: "b", address: "10.0.0.2", outcome: ping }]);
      expect([ignored.size === 1, tried]).to.eql([isIgnored, ports]);
    });

  for (const [answer, series, isIgnored] of [
    ["an offer", { rttUs: [300] }, true],
    ["a reset", { rttUs: [300], refused: [0] }, false],
    ["nothing", { rttUs: [0] }, false],
  ])
    it(`gives the server's program no connection if a single SYN gets ${answer}`, async () => {
      const connected: number[] = [];
      const control = fakeControl({
        async *probe({ probes }: ProbeRequest) {
          for (const [index, probe] of probes.entries()) {
            if (probe.kind === ProbeKind.PROBE_TCP) connected.push(probe.port);
            const sockets = [{ protocol: PortProtocol.TCP, port: 3306 }];
            yield ProbeResult.fromPartial({ index, outcome: "timeout", sockets, series: probe.series && series });
          }
        },
      });
      const pings = [{ client: "a", server: "b", address: "10.0.0.2", outcome: "timeout" }];
      expect([(await ignoredPings(control, pings)).size === 1, connected]).to.eql([isIgnored, [1_023]]);
    });
});
