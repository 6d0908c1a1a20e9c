import { setImmediate } from "node:timers/promises";
import { expect } from "chai";
import { fieldError, TswarmError } from "#base/errors.ts";
import { ensureCluster } from "#engine-api/http/own-cluster.ts";
import type { Api } from "#engine-api/http/route.ts";
import { swarmRoutes } from "#engine-api/routes/swarm.ts";
import { fakeApi, fakeCall } from "#engine-api/testing/fake-api.ts";
import { WatchResponse } from "#proto/gen/control.ts";
import type { InitRequest } from "#proto/gen/node.ts";
import { NodeRole } from "#proto/gen/types.ts";

/** Returns the body of the answer, or the code of the error. */
const post = async (path: string, body: object, api: Api): Promise<unknown> => {
  const { handle } = swarmRoutes.find((route) => route.path === path)!;
  try {
    const answer = await handle(fakeCall({ body: async () => body }), api);
    return "body" in answer ? answer.body : undefined;
  } catch (error) {
    return TswarmError.from(error).code;
  }
};

describe("swarm init --force-new-cluster", () => {
  const outcome = (managers: number, hasQuorum: boolean) => {
    const local = {
      info: async () => ({ role: NodeRole.MANAGER, nodeId: "n1" }),
      async recover() {
        if (hasQuorum) throw fieldError("conflict", "quorum", "it is not lost", "Demote lost managers");
      },
    };
    const control = { getCluster: async () => ({ view: { cluster: { private: false }, members: Array(managers) } }) };
    return post("/swarm/init", { ForceNewCluster: true }, fakeApi({ local, control }));
  };

  it("leaves this manager as the only one, unless others have a quorum", async () => {
    const outcomes = await Promise.all([outcome(3, false), outcome(1, true), outcome(3, true)]);
    expect(outcomes).to.deep.equal(["n1", "n1", "conflict"]);
  });
});

describe("a node that has failed to join", () => {
  it("checks again whether it needs a private cluster", async () => {
    let checks = 0;
    const local = {
      async info() {
        checks++;
        return { state: "active" };
      },
      join: () => Promise.reject(new TswarmError("invalid", "not a join token")),
    };
    const control = { getCluster: async () => ({ view: { cluster: { private: true } } }) };
    const api = fakeApi({ local, control });
    await ensureCluster(api);
    expect(await post("/swarm/join", {}, api)).to.equal("invalid");
    await ensureCluster(api);
    expect(checks).to.equal(2);
  });
});

describe("a node without a cluster", () => {
  const newNode = (joined: Promise<void> = Promise.resolve()) => {
    const calls: string[] = [];
    let state = "inactive";
    const local = {
      info: async () => ({ state }),
      async init(request: InitRequest) {
        expect(request.spec!.allowPrivileged).to.equal(true);
        calls.push(request.private ? "private" : "init");
        state = "active";
        return { nodeId: "n1" };
      },
      async join() {
        calls.push("join");
        await joined;
        state = "active";
        return { nodeId: "n1" };
      },
    };
    const control = {
      getCluster: async () => ({
        view: { cluster: { private: calls.at(-1) === "private", spec: { allowPrivileged: true } } },
      }),
      listNetworks: async () => ({ networks: [{ subnets: [{}] }] }),
      async *watch() {
        yield WatchResponse.fromPartial({});
      },
    };
    return { calls, api: fakeApi({ local, control }) };
  };

  for (const [path, body, expected] of [
    ["/swarm/init", { AdvertiseAddr: "192.0.2.1" }, ["init"]],
    ["/swarm/init", { AdvertiseAddr: "lo" }, ["private", "init"]],
    ["/swarm/join", {}, ["join"]],
  ] as const)
    it(`answers ${path} ${JSON.stringify(body)} with ${expected.join(" and ")}`, async () => {
      const { calls, api } = newNode();
      await post(path, body, api);
      expect(calls).to.deep.equal(expected);
    });

  it("creates one swarm for two requests at once", async () => {
    const { api } = newNode();
    const answers = await Promise.all([post("/swarm/init", {}, api), post("/swarm/init", {}, api)]);
    expect(answers).to.deep.equal(["n1", "unavailable"]);
  });

  it("lets other requests wait for a join, and gives them a private cluster if it fails", async () => {
    const joined = Promise.withResolvers<void>();
    const { calls, api } = newNode(joined.promise);
    const answer = post("/swarm/join", {}, api);
    await setImmediate();
    const other = ensureCluster(api);
    await setImmediate();
    expect(calls).to.deep.equal(["join"]);
    joined.reject(new TswarmError("invalid", "not a join token"));
    expect(await answer).to.equal("invalid");
    await other;
    expect(calls).to.deep.equal(["join", "private"]);
  });
});
