// Rollouts that are judged by their requests, with the real managers, sessions and tsctl, in simulated time.
import { expect } from "chai";
import { occurrencesOf } from "#control-plane/monitoring/alerts/occurrences.ts";
import { historyOf } from "#control-plane/operations/releases/history.ts";
import { RequestHistory } from "#node-agent/ingress/proxy/requests/request-history.ts";
import { UpdateState } from "#proto/gen/types.ts";
import { isWorking } from "#proto/model/task.ts";
import { IMAGE } from "#test-cluster/simulators/control-plane/images.ts";
import { QuietCluster } from "#test-cluster/simulators/control-plane/quiet-cluster.ts";
import { typeCommand } from "#test-cluster/simulators/operators/terminal.ts";

describe("the rollout of a service with a route", function () {
  this.timeout(60_000);
  let cluster: QuietCluster;
  let histories: RequestHistory[];
  /** The status with which a version answers the nth request. */
  let statusOf: (version: string, n: number) => number;
  let count: number;
  const web = () => [...cluster.reference.state.all("service")][0];
  const tasks = () => (web() ? cluster.reference.state.tasksOfService(web().id).filter(isWorking) : []);
  const versions = () => tasks().map(({ spec }) => spec.container.env.V);
  const secretOf = ({ spec }) => String(cluster.reference.state.get("file", spec.container.secrets[0].id).spec.data);
  const values = () => tasks().map(secretOf);
  /** Sends 10 requests a second, to each proxy in turn. */
  const pass = async (ms) => {
    for (let passed = 0; passed < ms; passed += 100) {
      await cluster.pass(100);
      const task = tasks()[++count % tasks().length];
      if (task === undefined) continue;
      const request = {
        at: cluster.time.now,
        status: statusOf(task.spec.container.env.V, count),
        weight: 1,
        durationMs: 1,
      };
      histories[count % histories.length].add({ ...request, task: { taskId: task.id } });
    }
  };
  const tsctl = async (line, stdin = "") => {
    const [outcomes, began] = [[], cluster.time.now];
    typeCommand(cluster.world, cluster.net, { host: cluster.leader.host }, { line, stdin }, (each) =>
      outcomes.push(each),
    );
    while (outcomes.length === 0) await pass(100);
    return { ...outcomes[0], ms: cluster.time.now - began };
  };
  const create = async (version, flags = "") => {
    const line = `service create --name web --publish a.test:80/http --env V=${version} --update-failure-action rollback`;
    const { code, err } = await tsctl(`${line} ${flags} ${IMAGE}`.replace("  ", " "));
    expect(code, err).to.equal(0);
    await pass(20_000);
  };
  const update = (version, flags = "") => tsctl(`service update --timeout 5m --env-add V=${version}${flags} web`);

  beforeEach(async () => {
    cluster = new QuietCluster({ workers: 1 });
    histories = cluster.hosts.map(() => new RequestHistory());
    for (const [i, host] of cluster.hosts.entries())
      host.requestsOf = (asked) => histories[i].answer(asked, cluster.time.now, new Map());
    count = 0;
    statusOf = (version, n) => (version.startsWith("bad") || (version === "fifth" && n % 5 === 0) ? 500 : 200);
    await cluster.pass(3_000);
  });
  afterEach(() => cluster.remove());

  it("is rolled back with its figures, also right after another bad one", async () => {
    await create("a");
    for (const version of ["bad", "bad2", "fifth"]) {
      const { code, err } = await update(version);
      expect([code, versions()], err).to.deep.equal([1, ["a"]]);
      expect(err).to.match(/rolled back: the new version failed \d+ of \d+ requests .* 0 of \d+ requests/);
    }
  });

  it("fails its release, which the finding or the alert names", async () => {
    const deploy = (V, action) => {
      const settings = { "x-ports": ["a.test:80/http"], deploy: { update_config: { failure_action: action } } };
      const file = { services: { web: { image: IMAGE, environment: { V }, ...settings } } };
      return tsctl("stack deploy -c - shop", JSON.stringify(file));
    };
    const latest = () => historyOf(cluster.reference.state, "shop", cluster.time.now)[0].status;
    expect(await deploy("a", "pause")).to.include({ code: 0 });
    expect([(await deploy("bad", "pause")).code, latest()]).to.deep.equal([1, "failed"]);
    expect((await tsctl("status --format json")).out).to.include("Release 2 of stack shop may be the cause");
    expect([(await tsctl("stack rollback shop")).code, versions()]).to.deep.equal([0, ["a"]]);
    expect([(await deploy("bad2", "rollback")).code, latest()]).to.deep.equal([1, "rolled back"]);
    const event = { action: "rollback_started", info: { code: "update_failed" }, service: "shop_web", stack: "shop" };
    const [alert] = occurrencesOf(cluster.reference.state, [{ event: { ...event, serviceId: web().id } }]);
    expect(alert.content.title).to.equal("The update of shop_web in release 4 has failed, and is rolled back");
  });

  it("pauses if it is a rotation to a wrong secret, also when that is repeated", async () => {
    await tsctl("secret create key -", "right");
    await create("a", "--secret key --replicas 3");
    statusOf = (_, n) => (values()[n % tasks().length] === "wrong" ? 500 : 200);
    for (let attempt = 0; attempt < 2; attempt++) {
      const { code, err } = await tsctl("secret rotate key -", "wrong");
      expect(err).to.match(/rotation of service web is paused: the new version failed/);
      expect([code, values().filter((value) => value === "right").length > 0]).to.eql([1, true]);
    }
    expect([(await tsctl("secret rotate key -", "other")).code, values()]).to.eql([0, ["other", "other", "other"]]);
  });

  for (const replicas of [1, 3])
    it(`is not excused by a wrong secret, and spreads none among ${replicas} replicas`, async () => {
      await tsctl("secret create key -", "right");
      await create("a", `--secret key --replicas ${replicas}`);
      statusOf = (_, n) => (values()[n % tasks().length].startsWith("wrong") ? 500 : 200);
      const rotate = (value) => () => tsctl("secret rotate key -", value);
      for (const change of [rotate("wrong"), rotate("wrong2"), () => update("b"), () => update("c")]) {
        const { code, err } = await change();
        await pass(60_000);
        expect([code, values().filter((value) => value === "right").length], err).to.eql([1, replicas - 1]);
        expect(err).to.match(/rotation/);
      }
      expect([(await rotate("right")()).code, (await update("d")).code]).to.eql([0, 0]);
    });

  describe("beside a database that needs 8 s to start", () => {
    const deploy = (V, ofDb = V) => {
      const common = { image: IMAGE, secrets: ["key"] };
      const services = {
        web: {
          ...common,
          environment: { V },
          "x-ports": ["a.test:80/http"],
          depends_on: ["db"],
          deploy: { replicas: 3 },
        },
        db: { ...common, image: "localhost/db:1", environment: { V: ofDb }, restart: "always" },
      };
      return tsctl("stack deploy -c - shop", JSON.stringify({ services, secrets: { key: { external: true } } }));
    };
    beforeEach(async () => {
      for (const { images } of cluster.hosts) images.add("sha256:db", ["localhost/db:1"]);
      await tsctl("secret create key -", "first");
      await deploy("a");
      const requestsSeen = new Map();
      statusOf = (version, n) => {
        const { state } = cluster.reference;
        const [db] = state.tasksOfService(state.serviceByName("shop_db").id).filter(isWorking);
        if (db === undefined) return 500;
        if (!requestsSeen.has(db.id)) requestsSeen.set(db.id, n);
        const isUp = n - requestsSeen.get(db.id) > 80;
        return isUp && secretOf(db) === values()[n % tasks().length] && version !== "bad" ? 200 : 500;
      };
      await pass(310_000);
    });

    it("passes if the same release restarts that", async () => {
      const { code, err } = await deploy("b");
      expect([code, versions()], err).to.eql([0, ["b", "b", "b"]]);
    });

    it("passes if the same rotation does", async () => {
      const { code, err } = await tsctl("secret rotate key -", "second");
      expect([code, values()], err).to.eql([0, ["second", "second", "second"]]);
    });

    it("is not excused by the errors of a wrong rotation that has restarted it", async () => {
      await tsctl("service scale shop_web=1");
      const healthy = statusOf;
      statusOf = (version, n) => (values()[0].startsWith("wrong") ? 500 : healthy(version, n));
      await tsctl("secret rotate key -", "second");
      await pass(10_000);
      const task = { taskId: tasks()[0].id };
      await tsctl("secret rotate --detach key -", "wrong");
      await pass(2_000);
      // A slow successor would have left these to the former task, while the database was down.
      for (let i = 0; i < 30; i++)
        histories[0].add({ at: cluster.time.now, status: 500, weight: 1, durationMs: 1, task });
      await pass(40_000);
      expect((await tsctl("secret rotate key -", "wrong2")).code).to.equal(1);
      expect((await tsctl("service update --env-add V=b shop_web")).code).to.equal(1);
    });

    it("is not excused by a worker, or by a service that finds no node", async () => {
      const other = "service create --detach --label com.docker.stack.namespace=shop";
      await tsctl(`${other} --name worker localhost/db:1`);
      await tsctl(`${other} --name far --constraint node.id==none --mount src=d,dst=/d localhost/db:1`);
      const { code } = await tsctl("service update --update-failure-action pause --env-add V=bad shop_web");
      expect([code, versions().sort()]).to.eql([1, ["a", "a", "bad"]]);
    });

    it("fails if its errors outlast that", async () => {
      expect((await deploy("bad", "b")).code).to.equal(1);
      await pass(30_000);
      expect(versions()).to.eql(["a", "a", "a"]);
    });
  });

  describe("that fails after its database has got another password", () => {
    const deploy = (V, password, flags = "", shared = {}) => {
      const environment = { URL: `redis://:${password}@db`, ...shared };
      const command = ["sh", "-c", `serve --requirepass ${password}`];
      const services = {
        web: { image: `localhost/app:${V}`, environment, "x-ports": ["a.test:80/http"] },
        db: { image: "localhost/db:1", command, environment: shared, volumes: ["d:/data"], restart: "always" },
      };
      return tsctl(`stack deploy ${flags}-c - shop`, JSON.stringify({ services, volumes: { d: {} } }));
    };
    const running = async () => {
      await pass(30_000);
      const { state } = cluster.reference;
      const [web, db] = ["shop_web", "shop_db"].map(
        (name) => state.tasksOfService(state.serviceByName(name).id).find(isWorking).spec.container,
      );
      return [web.imageDigest, ...[web, db].map((each) => /first|second/.exec(JSON.stringify(each))[0])].join(" ");
    };
    beforeEach(async () => {
      for (const { images } of cluster.hosts) {
        images.add("sha256:db", ["localhost/db:1"]);
        for (const tag of ["a", "bad", "bad2"]) images.add(`sha256:${tag}`, [`localhost/app:${tag}`]);
      }
      statusOf = (_, n) => (tasks()[n % tasks().length].spec.container.imageDigest.includes("bad") ? 500 : 200);
      expect(await deploy("a", "first")).to.include({ code: 0 });
      await pass(30_000);
    });

    for (const password of ["second", "first"])
      it(`pauses, also the next time, until the former image is deployed with the ${password} one`, async () => {
        for (const bad of ["bad", "bad2"]) {
          const { code, err } = await deploy(bad, "second");
          expect([code, await running()], err).to.eql([1, `sha256:${bad} second second`]);
          expect(err).to.include("Deploy the former version").and.not.include("service rollback");
        }
        expect((await tsctl("service rollback shop_web")).err).to.include("shop_db has got a new password");
        expect([(await deploy("a", password)).code, await running()]).to.eql([0, `sha256:a ${password} ${password}`]);
      });

    it("is rolled back if the database has had that password before", async () => {
      await tsctl("service update --env-rm URL shop_web");
      const update =
        "service update --image localhost/app:bad --env-add DB_PASSWORD=first --env-add SHOW_PASSWORD=true";
      await tsctl("service update --env-add METRICS=true shop_db");
      await tsctl(`${update} shop_web`);
      expect(tasks()[0].spec.container.imageDigest).to.equal("sha256:a");
    });

    it("is undone with the database if the command says so", async () => {
      await deploy("bad", "second", "--rollback-on-failure ");
      expect(await running()).to.equal("sha256:a first first");
    });

    it("is rolled back if only the password has changed, which the database may have ignored", async () => {
      statusOf = (_, n) => (tasks()[n % tasks().length].spec.container.env.URL.includes("second") ? 500 : 200);
      expect([(await deploy("a", "second")).code, await running()]).to.eql([1, "sha256:a first second"]);
    });

    it("is rolled back if both have got another common value", async () => {
      await deploy("bad", "first", "", { TAG: "v2" });
      expect(await running()).to.equal("sha256:a first first");
    });
  });

  it("stops at its first replica", async () => {
    await create("a", "--replicas 3");
    const { code } = await update("bad", " --update-failure-action pause");
    expect([code, versions().sort()]).to.deep.equal([1, ["a", "a", "bad"]]);
  });

  it("fails again when it is continued, or followed by another bad one, until the failure action is continue", async () => {
    await create("a");
    await update("bad", " --update-failure-action pause");
    await pass(620_000);
    expect([(await update("bad")).code, (await update("bad2")).code]).to.deep.equal([1, 1]);
    expect(await update("bad2", " --update-failure-action continue")).to.include({ code: 0 });
  });

  it("passes when it is continued after the cause of its errors has gone", async () => {
    await create("a");
    await update("bad", " --update-failure-action pause");
    statusOf = () => 200;
    await pass(2_000);
    expect(await update("bad")).to.include({ code: 0 });
  });

  it("pauses if it is a rollback that fails", async () => {
    await create("bad");
    expect(await update("repair")).to.include({ code: 0 });
    await pass(300_000);
    const { code, err } = await tsctl("service rollback web");
    expect([code, web().updateStatus.state], err).to.deep.equal([1, UpdateState.UPDATE_ROLLBACK_PAUSED]);
  });

  it("passes if the service answers 503 by design", async () => {
    statusOf = () => 503;
    await create("a");
    expect(await update("b")).to.include({ code: 0 });
  });

  it("takes no longer than one that is not judged, and neither does one that keeps its tasks", async () => {
    await create("a");
    const [judged, unjudged] = [await update("b"), await update("c", " --update-failure-action continue")];
    expect([judged.code, judged.ms - unjudged.ms <= 200], `${judged.ms} ${unjudged.ms}`).to.deep.equal([0, true]);
    const kept = await update("c", " --update-failure-action pause --constraint-add node.hostname!=x");
    expect([kept.code, kept.ms < 1_000, web().specVersion]).to.deep.equal([0, true, 4]);
  });

  for (const [kind, requestsOf] of [
    ["is silent", () => undefined],
    ["can't count by task, like an agent of 0.4.0", () => ({ earlier: [] })],
  ])
    it(`is judged by the other nodes if one ${kind}`, async () => {
      await create("a");
      cluster.hosts.at(-1).requestsOf = requestsOf;
      expect([(await update("bad")).code, (await update("b")).code]).to.deep.equal([1, 0]);
    });

  it("waits for the node that has its requests, and is judged by the next leader", async () => {
    await create("a");
    const answers = cluster.hosts.map(({ requestsOf }) => requestsOf);
    for (const host of cluster.hosts) host.requestsOf = () => undefined;
    await update("bad", " --detach");
    await pass(12_000);
    expect([web().updateStatus.state, versions()]).to.deep.equal([UpdateState.UPDATE_UPDATING, ["bad"]]);
    const former = cluster.leader;
    const repair = cluster.cutOff(former.host);
    for (const [i, host] of cluster.hosts.entries()) host.requestsOf = answers[i];
    await pass(3_000);
    repair();
    await pass(30_000);
    expect([cluster.leader === former, versions()]).to.deep.equal([false, ["a"]]);
  });
});
