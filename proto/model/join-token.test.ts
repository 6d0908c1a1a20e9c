import { expect } from "chai";
import type { TswarmError } from "#base/errors.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { newJoinToken, parseJoinToken } from "#proto/model/join-token.ts";

describe("join token", () => {
  const digest = "0f".repeat(32);

  it("contains the digest and the secret, and can have whitespace around it", () => {
    const token = newJoinToken(digest, seededRandom(7));
    const { caDigest, secret } = parseJoinToken(` ${token}\n`);
    expect(caDigest).to.equal(digest);
    expect(token).to.equal(`TSWTKN-1-${digest}-${secret}`);
    expect(newJoinToken(digest, seededRandom(8))).to.not.equal(token);
  });

  const good = newJoinToken(digest, seededRandom(7));
  for (const [what, token] of [
    ["an empty token", ""],
    ["a Docker Swarm token", good.replace("TSW", "SWM")],
    ["another version", good.replace("-1-", "-2-")],
    ["a truncated token", good.slice(0, -1)],
    ["a token with an extra character", `${good}x`],
    ["upper case", good.toUpperCase()],
  ] as const)
    it(`refuses ${what}`, () => {
      let thrown: unknown;
      try {
        parseJoinToken(token);
      } catch (error) {
        thrown = error;
      }
      expect(thrown).to.have.property("code", "invalid");
      expect((thrown as TswarmError).issues[0]).to.have.property("field", "token");
    });
});
