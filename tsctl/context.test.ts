import { expect } from "chai";
import { type ContextFiles, resolveContext } from "./context.ts";

describe("TSWARM_TOKEN", () => {
  const resolve = (token: string) =>
    resolveContext({ host: "/run/a.sock" }, { TSWARM_TOKEN: token }, {} as ContextFiles);

  it("is refused, and not quoted, if it has a join token", () => {
    const secret = "s".repeat(25);
    expect(() => resolve(`TSWTKN-1-${"0".repeat(64)}-${secret}`))
      .to.throw("it is not the token of a user")
      .with.property("message")
      .that.does.not.include(secret);
  });

  it("may have a viewer's token that does not name the CA", () => {
    const token = `tswarm-viewer-${"a".repeat(25)}`;
    expect(resolve(token).token).to.equal(token);
  });
});
