import { expect } from "chai";
import { fieldError } from "#base/errors.ts";
import { explainDenied, explainMissing, explainName } from "./errors.ts";

describe("errors about images", () => {
  it("say what is wrong with a name", () => {
    const explained = (name: string) =>
      String(explainName(fieldError("invalid", "a", `"${name}" is not an image name`, "b")));
    expect(explained("team/Web:1")).to.match(/invalid reference format: repository name must be lowercase$/);
    expect(explained("web:-A")).to.match(/invalid reference format$/);
  });

  it("take a denied pull for a missing repository, but not a wrong password", () => {
    const explained = (reason: string) => explainDenied(fieldError("forbidden", "image", reason, "b"), "web");
    expect(explained("requested access to the resource is denied")).to.include({ code: "not_found" });
    expect(explained("unauthorized")).to.include({ code: "forbidden" });
  });

  it("name a missing image with its tag", () => {
    const explained = (ref: string) => String(explainMissing(fieldError("not_found", ref, "a", "b"), ref));
    expect(explained("web")).to.match(/No such image: web:latest$/);
    expect(explained("0123abcd")).to.match(/No such image: 0123abcd$/);
  });
});
