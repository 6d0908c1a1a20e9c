import { expect } from "chai";
import { correctedConfiguration } from "./build-configuration.ts";
import { keyStep } from "./cache-keys.ts";

describe("the configurations of builds", () => {
  it("show no key step in the history, and keep its layer", () => {
    const created_by = keyStep("1");
    const built = { history: [{ created_by, empty_layer: true }, { created_by }] };
    expect(correctedConfiguration(built, { shells: {}, labels: {} }).history).to.deep.equal([{ created_by: "" }]);
  });

  it("lose the spare port everywhere", () => {
    const config = { ExposedPorts: { "0/none": {}, "80/tcp": {} } };
    const corrected = correctedConfiguration({ config, container_config: config }, { shells: {}, labels: {} });
    for (const settings of [corrected.config, corrected.container_config])
      expect(settings.ExposedPorts).to.deep.equal({ "80/tcp": {} });
  });
});
