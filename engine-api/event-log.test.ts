import { setImmediate as turn } from "node:timers/promises";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createEventLog } from "#engine-api/event-log.ts";
import { fakeApi } from "#engine-api/testing/fake-api.ts";
import { dockerEvent } from "#engine-api/translate/events.ts";

describe("the end of a container with an attached client", () => {
  const setup = () => {
    const never = () => ({ [Symbol.asyncIterator]: () => ({ next: () => new Promise(() => {}) }) });
    const { local } = fakeApi({ local: { watchContainers: never, watchVolumes: never } });
    const log = createEventLog(local, silentLogger);
    const live = log.follow(new AbortController().signal).live[Symbol.asyncIterator]();
    return {
      log,
      add: (action, id) => log.add(dockerEvent("container", action, id, { exitCode: "3" }, 1)),
      next: async () => {
        const { Action, Actor } = (await live.next()).value;
        return `${Action} ${Actor.ID}`;
      },
    };
  };

  it("is reported after its output, and in order with later events", async () => {
    const { log, add, next } = setup();
    const sent = log.holdEnd("a");
    add("die", "b");
    add("die", "a");
    add("destroy", "a");
    expect(await next()).to.equal("die b");
    const end = next();
    expect(await Promise.race([end, turn("held")])).to.equal("held");
    expect(log.lastExitCode("a")).to.equal(3);
    sent();
    expect(await Promise.race([end, turn("held")])).to.equal("die a");
    expect(await next()).to.equal("destroy a");
  });

  it("is held back for a client that follows later too", async () => {
    const { log, add } = setup();
    const sent = log.holdEnd("a");
    add("start", "a");
    add("die", "a");
    await turn();
    const { recorded, live } = log.follow(new AbortController().signal);
    expect(recorded.map(({ Action }) => Action)).to.eql(["start"]);
    sent();
    expect((await live[Symbol.asyncIterator]().next()).value.Action).to.equal("die");
  });

  it("is reported although the client does not read", async () => {
    const { log, add, next } = setup();
    log.holdEnd("a");
    add("die", "a");
    expect(await next()).to.equal("die a");
    // That client does not delay the next run too.
    add("die", "a");
    expect(await Promise.race([next(), turn("held")])).to.equal("die a");
  });

  it("delays only the events of that container", async () => {
    const { log, add, next } = setup();
    const sent = log.holdEnd("a");
    add("die", "a");
    log.add(dockerEvent("network", "disconnect", "front", { container: "a" }, 1));
    add("start", "b");
    expect(await Promise.race([next(), turn("held")])).to.equal("start b");
    expect(log.follow(AbortSignal.abort()).recorded.map(({ Action }) => Action)).to.eql(["start"]);
    sent();
    expect([await next(), await next()]).to.eql(["die a", "disconnect front"]);
  });
});
