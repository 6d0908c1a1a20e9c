import { expect } from "chai";
import { NetworkSpec, RestartCondition, ServiceSpec } from "#proto/gen/types.ts";
import { addedSettings } from "#proto/versions.ts";

const service = (container, task = {}) => ServiceSpec.fromPartial({ task: { container, ...task } });

const ADDED = [
  ...["ulimits", "ulimits.name", "health", "health.retries", "memorySwappiness?", "maskedPaths?"],
  ...["mounts.type=volume", "mounts.noCopy"],
]
  .map((path) => `ServiceSpec.task.container.${path}`)
  .concat("ServiceSpec.task.restart.condition=4", "NetworkSpec.options.encrypted?", "table.file");

describe("added settings", () => {
  const cases = [
    ["released settings", service({ image: "web", env: { ulimits: "1" }, stopGraceMs: 0 }), []],
    ["a list", service({ ulimits: [{ name: "nofile" }, { name: "nproc" }] }), ["task.container.ulimits"]],
    ["a message with a value", service({ health: { retries: 3 } }), ["task.container.health"]],
    ["a message with defaults", service({ health: {}, logging: {} }), []],
    ["an optional number that is 0", service({ memorySwappiness: 0 }), ["task.container.memorySwappiness"]],
    ["an optional message that is empty", service({ maskedPaths: {} }), ["task.container.maskedPaths"]],
    [
      "fields and values in a list's items, each once",
      service({ mounts: [{ type: "bind" }, { type: "volume", noCopy: true }, { type: "volume" }] }),
      ["task.container.mounts.type=volume", "task.container.mounts.noCopy"],
    ],
    [
      "a value of an enum",
      service({}, { restart: { condition: RestartCondition.RESTART_UNLESS_STOPPED } }),
      ["task.restart.condition=4"],
    ],
  ];
  for (const [name, spec, paths] of cases)
    it(`are found in ${name}`, () => {
      expect(addedSettings(ADDED, "ServiceSpec", spec)).to.deep.equal(paths);
      expect(addedSettings([], "ServiceSpec", spec)).to.deep.equal([]);
    });

  it("include an option whose value is empty", () => {
    const spec = NetworkSpec.fromPartial({ options: { encrypted: "", mtu: "1400" } });
    expect(addedSettings(ADDED, "NetworkSpec", spec)).to.deep.equal(["options.encrypted"]);
  });
});
