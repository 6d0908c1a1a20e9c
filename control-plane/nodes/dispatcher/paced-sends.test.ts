import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { createPacedSends } from "./paced-sends.ts";

/** @param busyMs how long a message keeps the leader busy */
const setup = (busyMs: number, bytes: number, pace = {}) => {
  const manual = createManualClock();
  let busy = 0;
  let turn = 0;
  const clock = {
    ...manual,
    monotonic: () => manual.monotonic() + busy,
    after: (ms: number, callback: () => void) =>
      manual.after(ms, () => {
        turn++;
        callback();
      }),
  };
  const sent: { readonly session: string; readonly turn: number }[] = [];
  const send = createPacedSends<string>(
    clock,
    (session) => {
      sent.push({ session, turn });
      busy += busyMs;
      return bytes;
    },
    pace,
  );
  const names = (): string => sent.map(({ session }) => session).join("");
  return { clock, pass: manual.pass, send, sent, names };
};

describe("paced sends", () => {
  it("combine the changes of a few milliseconds", async () => {
    const { pass, send, names } = setup(0, 1);
    for (const session of ["a", "b", "a"]) send(session);
    expect(names()).to.equal("");
    await pass(10);
    expect(names()).to.equal("ab");
    send("a");
    await pass(10);
    expect(names()).to.equal("aba");
  });

  it("take at most a fifth of the time, and half a second of delay", async () => {
    const { pass, send, names } = setup(20, 1);
    for (const session of ["a", "b"]) send(session);
    await pass(10);
    send("c");
    await pass(159);
    expect(names()).to.equal("ab");
    await pass(1);
    expect(names()).to.equal("abc");
    for (let n = 0; n < 20; n++) send(String.fromCharCode(100 + n));
    await pass(100);
    expect(names()).to.have.length(23);
    send("a");
    await pass(499);
    expect(names()).to.have.length(23);
    await pass(1);
    expect(names()).to.have.length(24);
  });

  for (const [sessions, pauseMs] of [
    [2, 500],
    [2_000, 2_000],
  ] as const)
    it(`may pause for ${pauseMs} ms after a slow round of ${sessions} sessions`, async () => {
      const { pass, send, sent } = setup(1_000, 1, { pauseMsPerSession: 1 });
      for (let n = 0; n < sessions; n++) send(String(n));
      await pass(10);
      send("late");
      await pass(pauseMs - 1);
      expect(sent).to.have.length(sessions);
      await pass(1);
      expect(sent).to.have.length(sessions + 1);
    });

  it("pause after a round of several turns, although changes keep coming", async () => {
    const { clock, pass, send, names } = setup(20, 3 << 20);
    const change = (times: number): void => {
      for (const session of "abcd") send(session);
      if (times > 1) clock.after(0, () => change(times - 1));
    };
    send("a");
    clock.after(10, () => change(10));
    for (const session of "bcd") send(session);
    await pass(300);
    expect(names()).to.equal("abcd");
    await pass(100);
    expect(names()).to.equal("abcdabcd");
  });

  it("leave pauses to others between large messages", async () => {
    const { pass, send, sent } = setup(0, 3 << 20);
    for (const session of ["a", "b", "c", "d"]) send(session);
    await pass(10);
    const [first, second, third, fourth] = sent.map(({ turn }) => turn);
    expect([second, fourth]).to.deep.equal([first, third]);
    expect(third).to.equal(first! + 1);
  });
});
