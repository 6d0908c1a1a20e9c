import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { pullOrCopy } from "./cluster-images.ts";

describe("the pull of a local image", () => {
  it("does not find one that this worker may not get, and says why", async () => {
    const api = {
      local: { inspectImage: () => Promise.reject(new TswarmError("not_found", "no such image")) },
      control: { findImage: () => Promise.reject(new TswarmError("forbidden", "not for workers")) },
    };
    const error = await Array.fromAsync(pullOrCopy(api, { image: "localhost/app:1" }, [])).catch((thrown) => thrown);
    expect(error).to.include({ code: "not_found", message: "not for workers" });
  });
});
