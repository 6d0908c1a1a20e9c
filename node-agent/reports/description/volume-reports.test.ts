import { expect } from "chai";
import { silentLogger as logger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { VolumeRecord } from "#proto/gen/types.ts";
import { VolumeReports } from "./volume-reports.ts";

const answerTo = (name, record) => {
  const volumes = new Map([["own", VolumeRecord.fromPartial({ name: "own" })]]);
  const rest = { used: () => new Set(), expect() {}, isConnected: () => true, describe: async () => {}, logger };
  const reports = new VolumeReports({
    ...rest,
    volumes: () => volumes,
    isExpected: (each) => each === "data",
    record,
    clock: createManualClock(),
  });
  return reports.refuseIfNamed(name).then(
    () => "allowed",
    ({ message }) => message,
  );
};

describe("the removal of a volume by a client of its node", () => {
  const naming = (services) => async () => ({ users: { services: services.map((service) => ({ service })) } });
  const away = () => Promise.reject(new Error("no leader"));

  it("is refused while a service names it", async () => {
    expect(await answerTo("data", naming(["db"]))).to.include("in use by service db");
    expect(await answerTo("data", naming([]))).to.equal("allowed");
  });

  it("needs the managers only if a service has used it", async () => {
    expect(await answerTo("data", away)).to.include("no manager answers");
    expect(await answerTo("own", away)).to.equal("allowed");
  });
});
