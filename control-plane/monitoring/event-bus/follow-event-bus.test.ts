import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { commit } from "#control-plane/operations/testing/network-fixture.ts";
import { createState } from "#control-plane/state/state.ts";
import { createEventLog } from "#control-plane/store/events/event-log.ts";
import { Cluster, SharedFile } from "#proto/gen/types.ts";
import { followEventBus } from "./follow-event-bus.ts";
import type { BusSettings } from "./settings.ts";

describe("the event bus of a leader", () => {
  const setup = () => {
    const state = createState();
    const connected: BusSettings[] = [];
    const clock = createManualClock();
    const replicated = { state, events: createEventLog(state) };
    const follower = followEventBus(replicated, [], clock, silentLogger, async (settings) => {
      connected.push(settings);
      const { promise: closed, resolve } = Promise.withResolvers<void>();
      return {
        closed,
        close: async () => resolve(),
        lastStored: async () => "nothing is stored",
        publish: async () => {},
        offer: async () => false,
        maxBytes: 1 << 20,
        refusal: () => (settings.servers.includes("nats://strict") ? "no permission" : ""),
      };
    });
    const putSecret = (id: string, name: string, text: string): void =>
      commit(state, (tx) => {
        for (const file of [state.fileByName("secret", name)])
          if (file !== undefined)
            tx.put("file", { ...file, retired: true, spec: { ...file.spec!, annotations: undefined } });
        const spec = { annotations: { name }, secret: true, data: Buffer.from(text) };
        tx.put("file", SharedFile.fromPartial({ id, spec }));
      });
    const putBus = (servers: string[]): void =>
      commit(state, (tx) =>
        tx.put("cluster", {
          ...(state.cluster() ?? Cluster.fromPartial({ id: "c" })),
          spec: Cluster.fromPartial({ spec: { name: "lab", eventBus: { servers, credentials: "login" } } }).spec,
        }),
      );
    return { follower, connected, clock, putSecret, putBus };
  };

  it("connects again when the settings or their secret change, and only then", async () => {
    const { follower, connected, clock, putSecret, putBus } = setup();
    putBus([]);
    putSecret("1", "login", "me:old\n");
    follower.start("");
    await clock.pass(0);
    expect(follower.status()).to.equal(undefined);
    putBus(["nats://n1"]);
    await clock.pass(0);
    expect(follower.status()).to.deep.equal({ connected: true, error: "", waiting: 0, failingSince: 0 });
    putSecret("2", "other", "x");
    putSecret("3", "login", "me:new");
    await clock.pass(0);
    expect(connected.map(({ credentials }) => credentials)).to.deep.equal(["me:old", "me:new"]);
    follower.stop("");
    expect(follower.status()).to.equal(undefined);
  });

  it("says that the bus drops events", async () => {
    const { follower, clock, putSecret, putBus } = setup();
    putBus(["nats://strict"]);
    putSecret("1", "login", "me:mine");
    follower.start("");
    await clock.pass(0);
    expect(follower.status()).to.include({ connected: true, error: "no permission" });
    follower.stop("");
  });

  it("says that the secret does not exist, and since when", async () => {
    const { follower, clock, putSecret, putBus } = setup();
    await clock.pass(1_000);
    const failingSince = clock.now();
    putBus(["nats://n1"]);
    follower.start("");
    await clock.pass(0);
    await clock.pass(60_000);
    expect(follower.status()?.error).to.contain("there is no secret login");
    expect(follower.status()).to.include({ failingSince });
    putSecret("1", "login", "me:mine");
    await clock.pass(0);
    expect(follower.status()).to.include({ error: "", failingSince: 0 });
    follower.stop("");
  });
});
