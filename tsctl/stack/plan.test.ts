// Plans against the handlers of a leader, as a deployer.
import { expect } from "chai";
import { fakeControl } from "#client/testing/fake-control.ts";
import { twoStacks } from "#control-plane/api/access/testing/two-stacks.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

describe("plans of a deployer", () => {
  let leader: Awaited<ReturnType<typeof twoStacks>>;
  beforeEach(async () => {
    leader = await twoStacks();
  });
  const METHODS = ["planStack", "deployStack", "restoreRelease", "listReleases"];
  const control = fakeControl(
    Object.fromEntries(METHODS.map((name) => [name, (request) => leader.call("ci", name, request)])),
  );
  const run = async (line: string[], services = {}) => {
    const files = { "s.yaml": JSON.stringify({ services }) };
    const { code, out, err } = await tsctl(new FakeCluster(), ["stack", ...line, "shop"], { files, control });
    return { code, text: out + err };
  };
  const PLAN = ["plan", "-c", "s.yaml", "--observe", "0"];

  it("show what a new project would build, and change nothing", async () => {
    const { index } = leader.state;
    const { code, text } = await run(PLAN, { api: { build: "." }, worker: { image: "shop-api" } });
    expect(code, text).to.equal(1);
    expect(text).to.match(/build image shop-api:latest.*create service shop_api.*shop_worker.*add --build/s);
    expect(leader.state.index).to.equal(index);
  });

  it("keep the present image of a service until it is built", async () => {
    const services = { web: { image: "shop-web", build: "." } };
    await run(["deploy", "-d", "-c", "s.yaml"], services);
    expect((await run(PLAN, services)).code).to.equal(0);
    const plan = JSON.parse((await run([...PLAN, "--build", "--format", "json"], services)).text);
    expect([plan.builds, plan.actions.at(-1).action]).to.eql([["shop-web:latest"], "unchanged"]);
  });

  for (const line of [PLAN, ["deploy", "--build", "-c", "s.yaml"]])
    it(`name all missing grants before the first build, in ${line[0]}`, async () => {
      const api = { build: ".", ports: ["8080:80"] };
      const other = { build: { context: ".", network: "host" }, image: "billing-web" };
      const { text } = await run([...line, "--build"], { api, other });
      expect(text).to.include("--allow-port 8080").and.include("may not build billing-web");
      expect(text).to.include("--allow-network host").and.not.include("Building");
    });

  it("hide a password wherever it is, unless they are asked for it", async () => {
    const servicesWith = (password: string) => ({
      web: {
        image: "shop-web",
        environment: { PASSWORD: `line\n${password}` },
        entrypoint: ["login", password],
        command: `redis-server --requirepass ${password}`,
        healthcheck: { test: `redis-cli -a ${password} ping` },
        post_start: [{ command: `login ${password}`, environment: { A: password } }],
        labels: { a: password },
        deploy: { labels: { a: password } },
      },
    });
    await run(["deploy", "-d", "-c", "s.yaml"], servicesWith("hunter3"));
    for (const line of [PLAN, [...PLAN, "--format", "json"], ["rollback", "--plan", "--to", "1"]]) {
      const { code, text } = await run(line, servicesWith("hunter4"));
      expect(code, text).to.equal(1);
      expect(text).to.include("PASSWORD=(hidden)").and.not.include("hunter");
      expect((await run([...line, "--show-values"], servicesWith("hunter4"))).text).to.include("requirepass hunter3");
    }
  });
});
