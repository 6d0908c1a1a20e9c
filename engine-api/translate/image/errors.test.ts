import { expect } from "chai";
import { fieldError } from "#base/errors.ts";
import { naming, statusFailure } from "#node-agent/storage/images/client/failure.ts";
import { coded } from "#proto/model/reasons.ts";
import { explainDenied, explainMissing, explainName } from "./errors.ts";

describe("errors about images", () => {
  it("say what is wrong with a name", () => {
    const explained = (name: string) =>
      String(explainName(fieldError("invalid", "a", coded("invalid_image_name", { name }, "any words"), "b")));
    expect(explained("team/Web:1")).to.match(/invalid reference format: repository name must be lowercase$/);
    expect(explained("web:-A")).to.match(/invalid reference format$/);
  });

  it("take a denied pull for a missing repository, but not a wrong password", async () => {
    const explained = (body: string) =>
      naming("denied/web", () => Promise.reject(statusFailure("host", { status: 401, headers: {}, body }))).catch(
        (error) => explainDenied(error, "web"),
      );
    expect(await explained("requested access to the resource is denied")).to.include({ code: "not_found" });
    expect(await explained("unauthorized")).to.include({ code: "forbidden" });
  });

  it("name a missing image with its tag", () => {
    const explained = (ref: string) => String(explainMissing(fieldError("not_found", ref, "a", "b"), ref));
    expect(explained("web")).to.match(/No such image: web:latest$/);
    expect(explained("0123abcd")).to.match(/No such image: 0123abcd$/);
  });
});
