import { expect } from "chai";
import { serviceFromDocker } from "#engine-api/translate/services.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { requireExternalVolumes } from "./external-volumes.ts";

describe("the external volumes of docker stack deploy", () => {
  const inStack = { [STACK_LABEL]: "shop" };
  const control = { listVolumes: async () => ({ volumes: [{ name: "database" }] }) };
  const bodyWith = (mount: object, Labels: object = inStack) => ({
    Name: "shop_db",
    Labels,
    TaskTemplate: { ContainerSpec: { Image: "localhost/db:1", Mounts: [{ Type: "volume", Target: "/d", ...mount }] } },
  });
  const outcome = (body, before?): Promise<string> =>
    requireExternalVolumes({ control }, body, serviceFromDocker(body), before && serviceFromDocker(before)).then(
      () => "accepted",
      ({ message }) => message,
    );
  const mistyped = { Source: "data", VolumeOptions: {} };

  it("must exist", async () => {
    expect(await outcome(bodyWith(mistyped))).to.include("tsctl volume create data");
    expect(await outcome(bodyWith({ ...mistyped, Source: "database" }))).to.equal("accepted");
  });

  it("are neither the stack's own ones, nor those of flags, nor those that the service has already", async () => {
    const outcomes = await Promise.all([
      outcome(bodyWith({ Source: "shop_data", VolumeOptions: { Labels: inStack } })),
      outcome(bodyWith({ Source: "data" })),
      outcome(bodyWith(mistyped, {})),
      outcome(bodyWith(mistyped), bodyWith(mistyped)),
    ]);
    expect(outcomes).to.eql(Array(4).fill("accepted"));
  });
});
