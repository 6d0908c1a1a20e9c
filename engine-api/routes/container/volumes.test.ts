import { expect } from "chai";
import { type ErrorCode, TswarmError } from "#base/errors.ts";
import { createNamedVolumes } from "#engine-api/routes/container/volumes.ts";
import { fakeApi } from "#engine-api/testing/fake-api.ts";
import { ContainerSpec } from "#proto/gen/types.ts";

describe("the named volumes of a new container", () => {
  const outcome = (code: ErrorCode): Promise<string> => {
    const local = { createVolume: () => Promise.reject(new TswarmError(code, "refused")) };
    const container = ContainerSpec.fromPartial({ mounts: [{ type: "volume", source: "data" }] });
    return createNamedVolumes(fakeApi({ local }), container).then(
      () => "created",
      (error) => error.code,
    );
  };

  it("must be created, unless they exist with other options", async () => {
    expect([await outcome("exhausted"), await outcome("name_conflict")]).to.deep.equal(["exhausted", "created"]);
  });
});
