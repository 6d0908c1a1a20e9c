import { expect } from "chai";
import { RequestHistory } from "#node-agent/ingress/proxy/requests/request-history.ts";
import { readMap } from "./maps.ts";
import { certificate, Site, service, until } from "./testing/site.ts";

describe("the traffic at HAProxy", () => {
  let site: Site;
  const URL = "http://a.test/";
  /** The last task is the canary. */
  const withCanary = (canaryShare, route = {}, tasks = [2, 3, 4]) => {
    const web = service(tasks, { scheme: "http", ...route });
    return { web: { ...web, backends: web.backends.with(-1, { ...web.backends.at(-1), canaryShare }) } };
  };
  const answersOfCanary = async (count, ...flags) => {
    const output = await site.run(["curl", "-si", ...flags, "--connect-to", "::127.0.0.1:", `${URL}?[1-${count}]`]);
    expect(output.match(/HTTP\/1.1 200/g)).to.have.length(count);
    return output.match(/^task: 4/gm)?.length ?? 0;
  };

  beforeEach(() => {
    site = new Site();
  });
  afterEach(() => site.remove());

  it("gives a canary its share, also under the next agent, and that of a replica after its promotion", async () => {
    await site.open({ web: service([2, 3], { scheme: "http" }) });
    await site.update(withCanary(0));
    expect([await answersOfCanary(50), await answersOfCanary(5, "-H", "X-Tswarm-Canary: 1")]).to.deep.equal([0, 5]);
    await site.update(withCanary(10));
    expect(await answersOfCanary(400)).to.be.within(36, 44);
    await site.open(withCanary(undefined));
    expect(await answersOfCanary(300, "-H", "X-Tswarm-Canary: 1")).to.be.within(90, 110);
  });

  it("keeps sticky clients on their side", async () => {
    await site.open(withCanary(50, { sticky: "cookie" }));
    const cookies = new Map();
    while (cookies.size < 3) {
      const { task, head } = await site.curl(URL);
      cookies.set(task, /tswarm_task=\w+/.exec(head)[0]);
    }
    expect([
      await answersOfCanary(20, "-b", cookies.get(2)),
      await answersOfCanary(20, "-b", cookies.get(4)),
    ]).to.deep.equal([0, 20]);
  });

  it("counts errors and lost answers for each version", async () => {
    await site.open(withCanary(50, {}, [2, 4]));
    const take = site.proxy.countAttempts("web");
    await site.curl(`${URL}error`);
    await take();
    for (const path of ["", "", "error", "error", "drop", "drop"]) await site.curl(URL + path);
    expect((await take()).requests).to.deep.equal({ canary: { total: 3, failed: 2 }, former: { total: 3, failed: 2 } });
  });

  it("counts no previews, also if they go on with their cookie", async () => {
    await site.open(withCanary(0, { sticky: "cookie" }));
    const take = site.proxy.countAttempts("web");
    await take();
    const { head } = await site.curl(`${URL}error`, "-H", "X-Tswarm-Canary: 1");
    expect(await answersOfCanary(1, "-b", /tswarm_task=\w+/.exec(head)[0])).to.equal(1);
    await site.curl(URL);
    expect(await take()).to.deep.equal({
      requests: { canary: { total: 0, failed: 0 }, former: { total: 1, failed: 0 } },
      previewConnections: 2,
    });
  });

  it("counts a request as failed if its client has given up before any answer", async () => {
    await site.open(withCanary(0));
    const take = site.proxy.countAttempts("web");
    await take();
    await site.run(["curl", "-sm", "2", "--connect-to", "::127.0.0.1:", `${URL}hold`]);
    await until(() => site.requests.length === 1);
    expect((await take()).requests.former).to.deep.equal({ total: 1, failed: 1 });
  });

  it("tells how many requests wait for an answer, without streams, abandoned ones and interim answers", async () => {
    const web = service([2], { scheme: "http" });
    await site.open({ web });
    const curl = (...flags) => site.run(["curl", "-s", "--connect-to", "::127.0.0.1:", ...flags]);
    const waiting = async () => {
      const history = new RequestHistory();
      for (const request of site.requests) history.add(request);
      const ofTasks = [{ taskIds: [web.backends[0].taskId], ageMs: 0, periodsMs: [] }];
      const counted = await site.proxy.waitingRequests("web");
      return history.answer({ ageMs: 0, periodsMs: [], ofTasks }, Date.now(), counted).ofTasks[0].waiting;
    };
    const curls = [1, 2, 3].map(() => curl("-m", "20", `${URL}hold`));
    await until(() => site.held.length === 3);
    expect(await waiting()).to.equal(3);
    for (const response of site.held) response.write("a stream");
    await until(async () => (await waiting()) === 0);
    await curl("-m", "1", `${URL}hold`);
    await until(() => site.requests.length === 1);
    expect([await waiting(), site.requests[0].status]).to.eql([0, 0]);
    await curl("-H", "Expect: 100-continue", "-d", "x", URL);
    expect(await waiting()).to.equal(0);
    for (const response of site.held) response.end();
    await Promise.all(curls);
  });

  it("counts the refusals of a canary, although another task answers the client", async () => {
    site.netns.exec(
      "nft",
      "table inet t { chain c { type filter hook input priority 0; ip daddr 127.0.0.4 reject with tcp reset; }; }",
    );
    await site.open(withCanary(10));
    const take = site.proxy.countAttempts("web");
    await take();
    expect(await answersOfCanary(90)).to.equal(0);
    const { canary, former } = (await take()).requests;
    expect(former).to.deep.equal({ total: 90, failed: 0 });
    expect(canary.failed).to.equal(canary.total).and.be.within(8, 12);
  });

  it("logs each request with its route and task, and keeps the text of clients in its field", async () => {
    const services = {
      web: service([2], {}),
      api: service([3], { path: "/api", stripPath: true }),
      any: service([4], { host: "*.b.test", scheme: "http" }),
    };
    await site.open(services, { "a.test": await certificate("a.test") });
    await site.curl("http://127.0.0.1/.tswarm/ready");
    await site.curl("https://unknown.test/");
    await site.curl("https://a.test/api/x?token=1", "--http2");
    await site.curl("https://a.test/apis", "--http1.1", "-H", "Host: A.test.:443");
    await site.curl("http://x.b.test/error", "-d", "a");
    await site.curl("http://x/é", "-H", "Host: a.test}forged{");
    await site.curl(`http://x.b.test/${"a".repeat(5_000)}`);
    await until(() => site.requests.length === 5);
    const logged = site.requests.map((request) => request.details(false));
    expect(
      logged.map((r) => `${r.client} ${r.method} ${r.host}${r.path.slice(0, 7)} ${r.status} ${r.serviceId} ${r.task}`),
    ).to.deep.equal([
      "127.0.0.1 GET a.test/api/x 200 api web.3",
      "127.0.0.1 GET a.test/apis 200 web web.2",
      "127.0.0.1 POST x.b.test/error 500 any web.4",
      "127.0.0.1 GET a.test#7dforged#7b/%c3%a9 404  ",
      "127.0.0.1 GET x.b.test/aaaaaa 200 any web.4",
    ]);
    expect(site.requests[0].details(true).path).to.equal("/api/x?token=1");
    expect(logged[0].at).to.be.closeTo(Date.now(), 600_000);
  });

  it("logs a sample of a busy service, but all its errors, and everything for its reader", async function () {
    this.timeout(60_000);
    const send = async (path) => {
      site.requests.length = 0;
      // One connection has one thread, so no line is dropped.
      await site.run(["h2load", "-m16", "-n8000", "--connect-to=127.0.0.1:80", URL + path]);
      await site.curl("http://unrouted.test/");
      await until(() => site.requests.some(({ status }) => status === 404));
      return site.requests.filter(({ served }) => served).map(({ weight }) => weight);
    };
    await site.open(withCanary(0));
    await site.update({ other: service([5], { host: "b.test", scheme: "http" }) });
    await site.configure({ unsampled: new Set(["other"]) });
    expect(await send("error")).to.deep.equal(Array(8_000).fill(1));
    const weights = await send("");
    expect(weights).to.include(50);
    expect(weights.reduce((a, b) => a + b)).to.be.closeTo(8_000, 3_000);
    await site.configure({ unsampled: new Set(["web"]) });
    expect(await send("")).to.deep.equal(Array(8_000).fill(1));
  });

  it("exempts a service from sampling in its new pools and a new process, but not the pools' next service or agent", async () => {
    const exempt = async () => [...(await readMap((command) => site.ask(command), "unsampled")).keys()].sort();
    const other = service([5], { host: "b.test" });
    await site.open({ web: service([2], {}), other });
    await site.configure({ unsampled: new Set(["web"]) });
    await site.update({ web: service([2], {}, { path: "/b", port: 81 }) });
    expect(await exempt()).to.deep.equal(["pool0", "pool2"]);
    await site.configure({ unsampled: new Set(["web", "other"]), trusted: ["192.0.2.0/24"] });
    expect(await exempt()).to.deep.equal(["pool0", "pool1", "pool2"]);
    await site.update({ web: undefined });
    await site.update({ next: service([3], {}) });
    await site.configure({ unsampled: new Set(["web", "other"]) });
    expect(await exempt()).to.deep.equal(["pool1"]);
    const pid = site.proxy.pid();
    await site.open({ other });
    expect([await exempt(), site.proxy.pid()]).to.deep.equal([[], pid]);
  });

  it("keeps serving when no agent reads the log, and gives the next one what has fitted and a warning", async () => {
    await site.open(withCanary(0));
    await site.configure({ unsampled: new Set(["web"]) });
    site.proxy.close();
    await site.run(["h2load", "--h1", "-n1500", "--connect-to=127.0.0.1:80", URL + "a".repeat(900)]);
    await site.open(withCanary(0));
    await until(() => site.droppedLines > 0);
    expect(site.requests.length).to.be.within(500, 1_499);
    expect(site.requests[0].served.serviceId).to.equal("web");
    expect([site.requests.length + site.droppedLines, site.warnings]).to.deep.equal([1_500, []]);
  });
});
