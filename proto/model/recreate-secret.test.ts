import { expect } from "chai";
import { recreateSecretCommand } from "./recreate-secret.ts";

describe("the command that creates a removed secret again", () => {
  it("gives it to the stack only if it is named after that", () => {
    expect(["shop_key", "shopping"].map((name) => recreateSecretCommand(name, "shop"))).to.eql([
      "tsctl secret create --label com.docker.stack.namespace=shop shop_key FILE",
      "tsctl secret create shopping FILE",
    ]);
  });
});
