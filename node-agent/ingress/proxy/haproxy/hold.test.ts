import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import { HOLD } from "./hold.ts";
import { certificate, type Echo, Site, service, until } from "./testing/site.ts";

describe("requests for a service whose only task is being replaced", () => {
  const URL = "http://a.test/";
  const web = (tasks: number[], isHeld: boolean, scheme = "http") => ({
    web: { ...service(tasks, { scheme }), isHeld },
  });
  let site: Site;
  const untilWaiting = (count: number, backend = "pool0"): Promise<void> =>
    until(async () => (await site.ask("show sess")).split(` be=${backend} `).length - 1 === count);

  beforeEach(async () => {
    site = new Site();
    await site.open(web([2], false));
  });
  afterEach(async () => {
    const { warnings } = site;
    await site.remove();
    assert.deepEqual(warnings, []);
  });

  it("wait for the next task, which gets each of them once and whole", async () => {
    const inFlight = site.curl(`${URL}hold`);
    await until(() => site.held.length === 1);
    await site.update(web([], true));
    site.held[0]!.end();
    assert.equal((await inFlight).status, 200);
    const answers = Promise.all([site.curl(URL), site.curl(URL, "-d", "x".repeat(100_000))]);
    await untilWaiting(2);
    // The next agent finds the hold.
    await site.open(web([], true));
    await site.update(web([3], false));
    const seen = (await answers).map(({ task, body }) => [task, (JSON.parse(body) as Echo).bytes]);
    assert.deepEqual(seen, [
      [3, 0],
      [3, 100_000],
    ]);
    assert.equal(site.connections, 3);
  });

  it("wait with HTTP/2 too", async () => {
    await site.update(web([], true, "https"), { "a.test": await certificate("a.test") });
    const bodies = [[], ["-d", "x"], ["-d", "x".repeat(100_000)]];
    const answers = Promise.all(bodies.map((flags) => site.echo("https://a.test/", "--http2", ...flags)));
    await untilWaiting(3);
    await site.update(web([3], false, "https"));
    assert.deepEqual(
      (await answers).map(({ bytes }) => bytes),
      [0, 1, 100_000],
    );
  });

  it("go to the other tasks while there are any", async () => {
    await site.update(web([2], true));
    assert.equal(await site.reach(URL), 2);
  });

  it("get 503 when no task is expected any more", async () => {
    await site.update(web([], true));
    const answer = site.reach(URL);
    await untilWaiting(1);
    await site.update(web([], false));
    assert.deepEqual([await answer, await site.reach(URL)], [503, 503]);
  });

  it("cause no warning if their client leaves", async () => {
    await site.update(web([], true));
    const client = site.connect(80);
    client.write("POST / HTTP/1.1\r\nhost: a.test\r\ncontent-length: 1\r\n\r\nx");
    await untilWaiting(1);
    client.destroy();
    await site.ask("show sess");
    await site.update(web([3], false));
    await untilWaiting(0);
    assert.equal(await site.reach(URL), 3);
  });

  it("get 503 beyond the limit, while the others still wait", async () => {
    await site.update(web([], true));
    const answers = Array.from({ length: HOLD.requests }, () => {
      const client = site.connect(80);
      client.write("GET / HTTP/1.1\r\nhost: a.test\r\nconnection: close\r\n\r\n");
      return text(client);
    });
    await untilWaiting(HOLD.requests);
    assert.equal(await site.reach(URL), 503);
    await site.update(web([3], false));
    assert.deepEqual(new Set((await Promise.all(answers)).map((answer) => answer.split(" ")[1])), new Set(["200"]));
  });

  it("wait as connections if TLS is passed through", async () => {
    await site.update(web([], true, "tls"));
    const answer = site.curl("https://a.test/");
    await untilWaiting(1, "pool1-tls");
    await site.update(web([3], false, "tls"));
    await answer;
    assert.equal(site.connections, 1);
  });
});
