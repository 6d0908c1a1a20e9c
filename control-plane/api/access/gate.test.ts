import { expect } from "chai";
import { credentialOf } from "#base/node/credential.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { ProbeKind } from "#proto/gen/control.ts";
import { REFUSAL_EVENTS } from "./audit.ts";
import { createAuthenticator, followUser, GUESSES, presentUser } from "./authenticate.ts";
import { MAX_OPEN_CALLS } from "./gate.ts";
import { CA_DIGEST as CA, errorOf, stackOf, twoStacks, webOf } from "./testing/two-stacks.ts";

describe("users", () => {
  let cluster: Awaited<ReturnType<typeof twoStacks>>;
  beforeEach(async () => {
    cluster = await twoStacks();
  });
  const codeOf = async (...args) => (await errorOf(cluster.call(...args)))?.code ?? "accepted";
  const events = async (user, key, value) =>
    (await cluster.call(user, "events", { filters: [{ key, values: [value] }] })).flatMap((answer) => answer.events);

  it("are checked when they are created or changed", async () => {
    const create = (spec, credential = credentialOf("new")) =>
      codeOf("root", "createUser", {
        spec: { name: "new", role: "viewer", ...spec },
        token: { credential, caDigest: CA },
      });
    const grant = (kind, value) => ({ role: "deployer", stacks: ["a"], grants: [{ kind, value }] });
    const wrong = [
      ...[{ name: "" }, { name: "Root" }, { role: "owner" }, { role: "deployer" }, { role: "admin", stacks: ["a"] }],
      ...[{ stacks: ["a b"] }, { grants: [{ kind: "port", value: "80" }] }],
      ...[
        grant("port", "70000"),
        grant("host", "*"),
        grant("bind", "srv"),
        grant("setting", "all"),
        grant("root", "1"),
      ],
    ];
    for (const spec of wrong) expect(await create(spec), JSON.stringify(spec)).to.equal("invalid");
    expect(await create({}, "secret")).to.equal("invalid");
    expect(await create({ name: "CI" })).to.equal("name_conflict");
    expect(await create({}, credentialOf("ci"))).to.equal("name_conflict");
    expect(await codeOf("root", "updateUser", { name: "reader", removeStacks: ["shop"] })).to.equal("invalid");
    expect(await codeOf("root", "updateUser", { name: "ci", removeGrants: [{ kind: "port", value: "80" }] })).to.equal(
      "not_found",
    );
    expect((await cluster.grant("bind /", "port 80")).warnings).to.have.length(1);
  });

  it("never get a credential", async () => {
    const answers = [
      await cluster.call("admin", "getCaller"),
      await cluster.call("admin", "watch", { since: 0 }, { most: 100 }),
      await cluster.call("admin", "updateUser", { name: "ci" }),
    ];
    expect(JSON.stringify(answers)).to.include("admin");
    for (const name of ["ci", "admin"]) expect(JSON.stringify(answers)).not.to.include(credentialOf(name));
  });

  it("lose their open calls when they are changed, removed or expire", async () => {
    const clock = createManualClock(cluster.clock.now());
    const ended = [];
    const follow = (name) =>
      followUser(cluster.state, clock, presentUser(cluster.state, credentialOf(name), clock.now()), ({ code }) =>
        ended.push(`${name} ${code}`),
      );
    await cluster.addUser("brief", { role: "viewer" }, 40 * 86_400_000);
    const stops = ["ci", "reader", "viewer", "brief"].map(follow);
    follow("admin")();
    for (const [i, change] of [
      () => cluster.grant("port 80"),
      () => cluster.call("root", "removeUser", { name: "reader" }),
      () =>
        cluster.call("root", "updateUser", {
          name: "viewer",
          token: { credential: credentialOf("next"), caDigest: CA },
        }),
    ].entries()) {
      await change();
      stops[i]();
    }
    await cluster.call("root", "removeUser", { name: "admin" });
    await clock.pass(39 * 86_400_000);
    expect(ended).to.deep.equal(["ci unavailable", "reader unauthenticated", "viewer unauthenticated"]);
    await clock.pass(2 * 86_400_000);
    expect(ended.at(-1)).to.equal("brief unauthenticated");
    expect(await codeOf("next", "getCaller")).to.equal("accepted");
  });

  it("can guess only slowly, and keep out neither other addresses nor those who have signed in", async () => {
    const clock = createManualClock();
    const connections = { isKnown: (connection) => connection === "192.0.2.9:1", onKnown() {} };
    const authenticate = createAuthenticator(cluster.replicated, clock, connections);
    const answered = [];
    const attempt = (token, from) =>
      errorOf(authenticate(token, from)).then((error) => answered.push(error?.message ?? `${token} ${from}`));
    for (let i = 0; i < 100; i++) void attempt(`guess${i}`, `192.0.2.9:${i + 2}`);
    await Promise.all([attempt("ci", "192.0.2.9:999"), attempt("ci", "192.0.2.9:1"), attempt("ci", "192.0.2.10:1")]);
    await clock.pass(60_000);
    const checked = answered.filter((text) => text.includes("no user has it"));
    expect(checked.length).to.be.within(GUESSES.burst, GUESSES.burst + GUESSES.longestWaitMs / GUESSES.everyMs + 1);
    expect(answered.filter((text) => text.startsWith("ci "))).to.have.members(["ci 192.0.2.9:1", "ci 192.0.2.10:1"]);
    expect((await authenticate("ci", "192.0.2.9:999")).spec.name).to.equal("ci");
  });

  it("are named in the events of their changes, commands and refusals", async () => {
    await cluster.call("ci", "deployStack", stackOf("shop", [webOf("shop", { args: ["new"] })]));
    await cluster.call("ci", "exec", {
      input: { $case: "start", value: { ref: "shop_web.1", command: ["psql", "hunter2"] } },
    });
    await codeOf("ci", "removeStack", { name: "billing" });
    const own = await events("ci", "user", "ci");
    expect(own.map(({ type, action }) => `${type} ${action}`)).to.include.members([
      "service update",
      "task exec",
      "user refuse",
    ]);
    for (const { author } of own) expect(author).to.deep.equal({ account: "ci", address: "198.51.100.7" });
    expect(own.at(-1).reason).to.equal("RemoveStack: stack: stack billing is not in the stacks of user ci");
    expect(JSON.stringify(own)).not.to.include("hunter2");
    expect((await events("admin", "user", "root")).map(({ name }) => name)).to.include("billing_web");
    expect(await events("viewer", "event", "refuse")).to.deep.equal([]);
  });

  it("leave an event when they reach for files or keys", async () => {
    await cluster.call("ci", "files", {
      input: { $case: "start", value: { volume: "shop_data", request: { $case: "read", value: "/" } } },
    });
    await cluster.call("admin", "getJoinTokens");
    expect((await events("admin", "event", "access")).map(({ name, reason }) => `${name}: ${reason}`)).to.deep.equal([
      "ci: read files of volume shop_data",
      "admin: the join tokens",
    ]);
  });

  it("leave an event when they change a volume, but none for what was refused or sent automatically", async () => {
    await cluster.call("ci", "createVolume", { name: "shop_new", node: "m1" });
    await codeOf("ci", "removeVolume", { name: "billing_data" });
    await codeOf("viewer", "probe", { probes: [{ kind: ProbeKind.PROBE_TCP }] });
    await codeOf("ci", "killContainer", { ref: "shop_web.1" });
    await cluster.call("admin", "node.login", { registry: "https://bob:hunter2@registry.example" });
    const own = await events("admin", "type", "user");
    expect(
      own
        .filter(({ action, reason }) => action !== "create" && !reason.startsWith("failed"))
        .map(({ action, reason }) => `${action} ${reason}`),
    ).to.deep.equal([
      "change create volume shop_new",
      "refuse RemoveVolume: volume: volume billing_data is not in the stacks of user ci",
      "change send SIGKILL to shop_web.1",
      "change log in to registry.example",
    ]);
  });

  it("leave an event for `service run`, and a second one for a change that fails", async () => {
    await codeOf("ci", "runInService", { service: "shop_web", args: ["psql", "hunter2"] });
    await codeOf("ci", "restoreVolume", { name: "shop_data", snapshot: "0123abcd" });
    const reasons = (await events("admin", "user", "ci")).flatMap(({ type, reason }) =>
      type === "user" ? reason : [],
    );
    expect(reasons).to.include("run psql with the settings of shop_web");
    expect(reasons.at(-1)).to.include("failed to restore volume shop_data from snapshot 0123abcd: ");
  });

  it("get a secret of the cluster's settings only with a warning", async () => {
    const backup = { repository: "/backups", secret: "restic", schedule: "" };
    await cluster.write((tx) => tx.put("cluster", { ...tx.cluster(), spec: { ...tx.cluster().spec, backup } }));
    const { warnings } = await cluster.grant("secret res*", "secret other");
    expect(warnings.map((text) => text.includes("all backups"))).to.deep.equal([true]);
  });

  it("lose their token with the CA that it names, whatever their client checks", async () => {
    await cluster.call("root", "updateUser", {
      name: "ci",
      token: { credential: credentialOf("old"), caDigest: "0".repeat(64) },
    });
    expect((await errorOf(cluster.call("old", "listTasks"))).message).to.include("has ended with the former CA");
  });

  it("have a limited number of open calls", async () => {
    const first = new AbortController();
    const open = (user, { signal } = new AbortController()) =>
      errorOf(cluster.users.control.authenticate(user, "192.0.2.9:1", signal));
    for (let i = 0; i < MAX_OPEN_CALLS; i++) expect(await open("ci", i === 0 ? first : undefined)).to.equal(undefined);
    expect([(await open("ci")).code, await open("admin")]).to.deep.equal(["unavailable", undefined]);
    first.abort();
    expect(await open("ci")).to.equal(undefined);
  });

  it("can't fill the log with refusals", async () => {
    for (let i = 0; i < 100; i++) await codeOf("ci", "listUsers");
    expect((await events("admin", "event", "refuse")).length).to.be.within(
      REFUSAL_EVENTS.burst,
      REFUSAL_EVENTS.burst + 2,
    );
  });

  describe("who are viewers", () => {
    it("get no values that may be passwords", async () => {
      const hidden = {
        args: ["hunter2"],
        labels: { a: "hunter2" },
        health: { test: ["CMD", "hunter2"] },
        postStart: [{ command: ["hunter2"] }],
      };
      await cluster.deploy(stackOf("shop", [webOf("shop", hidden)]));
      const requests = {
        ...{ listServices: {}, listTasks: {}, listVolumes: {}, watch: { since: 0 } },
        ...{ getService: { ref: "shop_web" }, getTask: { ref: "shop_web.1" }, getNetwork: { ref: "shop_default" } },
      };
      for (const [method, request] of Object.entries(requests)) {
        const text = async (user) => JSON.stringify(await cluster.call(user, method, request, { most: 100 }));
        expect(await text("ci"), method).to.include("hunter2");
        expect(await text("viewer"), method).not.to.include("hunter2");
      }
      for (const method of ["listServices", "listTasks"]) {
        const withLabel = (label) => codeOf("viewer", method, { filters: [{ key: "label", values: [label] }] });
        expect([await withLabel("a=hunter2"), await withLabel("com.docker.stack.namespace=shop")]).to.deep.equal([
          "forbidden",
          "accepted",
        ]);
      }
      expect(await codeOf("viewer", "requestLogs", { withQuery: true })).to.equal("forbidden");
      expect((await cluster.call("viewer", "getFile", { ref: "shop_settings" })).file.spec.data).to.have.length(0);
    });

    it("ping, but neither connect nor let the nodes measure volumes", async () => {
      expect(await codeOf("viewer", "probe", { probes: [{ kind: ProbeKind.PROBE_TCP }] })).to.equal("forbidden");
      expect(await codeOf("viewer", "probe", { probes: [{ kind: ProbeKind.PROBE_PING }], hold: true })).to.equal(
        "forbidden",
      );
      expect(await codeOf("viewer", "listVolumes", { size: true })).to.equal("forbidden");
    });

    it("may have a certificate, which never counts as a token", async () => {
      const token = { credential: credentialOf("card"), caDigest: "" };
      const create = (name, role) =>
        codeOf("root", "createUser", { spec: { name, role }, token, hasCertificate: true });
      expect(await create("card", "admin")).to.equal("invalid");
      expect(await create("card", "viewer")).to.equal("accepted");
      expect(await create("copy", "viewer")).to.equal("name_conflict");
      expect(await codeOf("card", "getCaller")).to.equal("unauthenticated");
      expect(await codeOf({ viewer: credentialOf("card") }, "getCaller")).to.equal("accepted");
    });

    it("include everybody who signs in to a team's dashboard", async () => {
      for (const name of ["ci", "admin"])
        expect(await codeOf({ viewer: credentialOf(name) }, "removeStack", { name: "shop" })).to.equal("forbidden");
      expect((await cluster.call({ viewer: credentialOf("ci") }, "listServices")).services).to.have.length(1);
      expect(await codeOf({ token: "ci", viewer: credentialOf("viewer") }, "listServices")).to.equal("forbidden");
      expect(await codeOf({ token: "admin", viewer: credentialOf("viewer") }, "listServices")).to.equal("accepted");
    });
  });
});
