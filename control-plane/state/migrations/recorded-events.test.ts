import { expect } from "chai";
import { Event } from "#proto/gen/control.ts";
import { migrateEvent } from "./recorded-events.ts";

describe("migrateEvent", () => {
  const infoOf = (type: string, action: string, reason: string) =>
    migrateEvent(Event.fromPartial({ type, action, reason })).info;

  it("gives events of earlier versions their code", () => {
    expect(infoOf("task", "die", "exit code 0")?.code).to.equal("completed");
    expect(infoOf("task", "die", "unhealthy container: exit code 0")).to.equal(undefined);
    expect(infoOf("task", "health_status", "healthy")?.code).to.equal("healthy");
    expect(infoOf("task", "health_status", "unhealthy: healthy")?.code).to.equal("unhealthy");
    expect(infoOf("service", "update", "deploy.replicas: 1 -> 2, environment")?.args).to.deep.equal({
      "replicas.old": "1",
      "replicas.new": "2",
    });
    expect(infoOf("node", "update", "role: worker -> manager")?.args).to.include({ "desiredrole.new": "manager" });
  });

  it("ignores the text of an event that has a code", () => {
    const info = { code: "changed", args: {} };
    const event = Event.fromPartial({ type: "service", action: "update", reason: "image: a -> b", info });
    expect(migrateEvent(event).info).to.deep.equal(info);
  });
});
