import { status } from "@grpc/grpc-js";
import { expect } from "chai";
import { fieldError, TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { BUSY_MANAGER, NO_ROUTE, retryJoin } from "#node-agent/cluster/membership/retry-join.ts";
import { fromServiceError } from "#proto/rpc/status.ts";

/** Returns the error of a failed connection, as grpc-js reports it and `fetchCa` passes it on. */
const noConnection = (reason: string): TswarmError => {
  const details = `No connection established. Last error: Error: connect ${reason} 192.0.2.1:2377. Resolution note: `;
  const error = Object.assign(new Error(`14 UNAVAILABLE: ${details}`), { code: status.UNAVAILABLE, details });
  const cause = fromServiceError(error as never);
  return fieldError("unavailable", "remote address", cause.message, "Check the address", cause);
};

describe("a join", () => {
  const set = () => {
    const clock = createManualClock();
    const waits: unknown[] = [];
    const logger = { ...silentLogger, warn: (message: string) => void waits.push(message) };
    let attempts = 0;
    const join = (failures: number, error: TswarmError, obstacle = NO_ROUTE) =>
      retryJoin(clock, logger, obstacle, async () => {
        if (attempts++ < failures) throw error;
        return "joined";
      }).catch((thrown: unknown) => thrown);
    return { clock, waits, join, attempts: () => attempts };
  };

  for (const reason of ["EHOSTUNREACH", "ENETUNREACH", "ECONNRESET"])
    it(`is repeated after ${reason}, and logs this`, async () => {
      const { clock, waits, join } = set();
      const joining = join(2, noConnection(reason), reason === "ECONNRESET" ? BUSY_MANAGER : NO_ROUTE);
      await clock.pass(5_000);
      expect(await joining).to.equal("joined");
      expect(waits).to.deep.equal(Array(2).fill("failed to join, retrying"));
    });

  it("is repeated after a change of the leader", async () => {
    const { clock, join } = set();
    const joining = join(1, new TswarmError("unknown_outcome", "the leader changed"), BUSY_MANAGER);
    await clock.pass(5_000);
    expect(await joining).to.equal("joined");
  });

  it("fails after a limited time", async () => {
    const { clock, join } = set();
    const error = noConnection("EHOSTUNREACH");
    const joining = join(Number.POSITIVE_INFINITY, error);
    await clock.pass(11_000);
    expect(await Promise.race([joining, "still trying"])).to.equal(error);
  });

  const final: [string, TswarmError][] = [
    ["the connection is refused", noConnection("ECONNREFUSED")],
    ["another program ends the connection", noConnection("ECONNRESET")],
    ["the token is wrong", new TswarmError("unauthenticated", "no")],
  ];
  for (const [what, error] of final)
    it(`fails immediately if ${what}`, async () => {
      const { join, attempts } = set();
      expect(await join(1, error)).to.equal(error);
      expect(attempts()).to.equal(1);
    });
});
