import { expect } from "chai";
import { optionWarnings } from "#engine-api/translate/network-options.ts";
import { networkFromDocker, networkToDocker } from "#engine-api/translate/networks.ts";
import { Network } from "#proto/gen/types.ts";
import { checkNetworkSpec } from "#specs/network/network.ts";

describe("options of a network that have no effect", () => {
  const Options = { owner: "ci", "com.docker.network.driver.mtu": "1400" };
  const spec = networkFromDocker({ Name: "lab", Options, IPAM: { Options: { pool: "a" } } }, "n1");

  it("are read back", () => {
    const shown = networkToDocker(Network.fromPartial({ spec: checkNetworkSpec(spec) }));
    expect([shown.Options, shown.IPAM.Options]).to.deep.equal([Options, { pool: "a" }]);
  });

  it("each have a warning", () => {
    expect(optionWarnings(spec)).to.deep.equal([
      "The option owner has no effect: the driver does not know it.",
      "The IPAM option pool has no effect: the IPAM driver has no options.",
    ]);
  });
});
