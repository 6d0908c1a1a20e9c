import { expect } from "chai";
import { parseBody } from "#engine-api/http/body.ts";

describe("a body that is not JSON", () => {
  it("is refused in Docker's words", () => {
    const parse = (text: string) => () => parseBody(Buffer.from(text), "application/json");
    expect(parse("{x")).to.throw("invalid character 'x' looking for beginning of object key string");
    expect(parse("{} x")).to.throw("unexpected content after JSON");
    expect(parse("[1,")).to.throw("invalid JSON");
  });
});
