import { expect } from "chai";
import { DETACH_KEYS, parseDetachKeys, untilDetached } from "#specs/container/detach-keys.ts";

describe("detach keys", () => {
  it("are written as in Docker", () => {
    expect([...parseDetachKeys(DETACH_KEYS)!]).to.deep.equal([16, 17]);
    expect([...parseDetachKeys("ctrl-@,a,ctrl-[")!]).to.deep.equal([0, 97, 27]);
    for (const wrong of ["", "ctrl-", "ab", "ctrl-ab", "a,,b"])
      expect(parseDetachKeys(wrong), wrong).to.equal(undefined);
  });

  /** What is passed on of these pieces of input, and whether the user has left. */
  const typed = async (keys: string, ...pieces: string[]) => {
    let hasLeft = false;
    const input = async function* () {
      for (const piece of pieces) yield Buffer.from(piece);
    };
    const sent: string[] = [];
    for await (const piece of untilDetached(input(), parseDetachKeys(keys)!, () => (hasLeft = true)))
      sent.push(Buffer.from(piece).toString());
    return { sent, hasLeft };
  };

  it("are found across pieces of input, and what was typed before them is sent", async () => {
    expect(await typed("x,y", "ax", "b", "ls\nx", "yc")).to.deep.equal({ sent: ["a", "xb", "ls\n"], hasLeft: true });
    expect(await typed("x,y", "ls\nxy")).to.deep.equal({ sent: ["ls\n"], hasLeft: true });
    expect(await typed("a,a,b", "aaab")).to.deep.equal({ sent: ["a"], hasLeft: true });
  });

  it("are sent if the input ends before the last one", async () => {
    expect(await typed("x,y", "ax")).to.deep.equal({ sent: ["a", "x"], hasLeft: false });
  });
});
