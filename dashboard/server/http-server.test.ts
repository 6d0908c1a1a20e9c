import { request } from "node:http";
import { expect } from "chai";
import { toFile } from "#dashboard/server/answers.ts";
import { createBrowsers } from "#dashboard/server/browsers.ts";
import { type DashboardServer, startHttpServer } from "#dashboard/server/http-server.ts";
import { sampleNode } from "#dashboard/testing/sample-cluster.ts";
import type { Message } from "#diagnosis/records/changes.ts";
import { createFeed } from "#diagnosis/sources/feed.ts";
import type { Cluster, SourceContext } from "#diagnosis/sources/sources.ts";

const CLUSTER: Pick<Cluster, "now" | "sleep"> = {
  now: Date.now,
  sleep: () => new Promise((resolve) => setTimeout(resolve, 1)),
};

describe("dashboard server", () => {
  const feed = createFeed("feed");
  let server: DashboardServer;
  const asked: unknown[] = [];
  let running = 0;
  let answers = true;

  /** The first message of a stream, and its id. */
  const read = async (lastId?: string): Promise<{ readonly id: string; readonly message: Message }> => {
    const headers: Record<string, string> = lastId === undefined ? {} : { "last-event-id": lastId };
    const reader = (await fetch(`${server.url}stream`, { headers })).body!.getReader();
    let text = "";
    for (;;) {
      text += Buffer.from((await reader.read()).value!).toString();
      const found = /id: (.*)\ndata: (.*)\n\n/.exec(text);
      if (found === null) continue;
      await reader.cancel();
      return { id: found[1]!, message: JSON.parse(found[2]!) };
    }
  };

  before(async () => {
    const source = {
      name: "state" as const,
      read: ({ signal, isCurrent }: SourceContext) => {
        running++;
        if (answers) isCurrent();
        return new Promise<void>((resolve) => {
          signal.addEventListener("abort", () => {
            running--;
            resolve();
          });
        });
      },
    };
    server = await startHttpServer(new Map([["", toFile("text/html", Buffer.from("page"))]]), {
      browsers: createBrowsers(CLUSTER as Cluster, feed, () => [source]),
      logs: async ({ service }) => [{ task: service, at: 0, text: "line" }],
      events: async (until, selection) => {
        asked.push([until, selection]);
        return { events: [], next: 0, missingBefore: 0 };
      },
    });
  });
  after(() => server.close());

  it("serves the page only to those who have the link, with a strict policy", async () => {
    const page = await fetch(server.url);
    expect(await page.text()).to.equal("page");
    expect(page.headers.get("content-encoding")).to.equal("gzip");
    const small = await fetch(server.url, { headers: { "accept-encoding": "gzip, br" } });
    expect([await small.text(), small.headers.get("content-encoding")]).to.deep.equal(["page", "br"]);
    const plain = await fetch(server.url, { headers: { "accept-encoding": "identity" } });
    expect([await plain.text(), plain.headers.get("content-encoding")]).to.deep.equal(["page", null]);
    expect(page.headers.get("content-security-policy")).to.match(/^default-src 'none'; script-src 'self';/);
    expect(page.headers.get("referrer-policy")).to.equal("no-referrer");
    for (const path of ["/", "/stream", `/${"x".repeat(24)}/`, `/${"x".repeat(24)}/logs?service=web`]) {
      const refused = await fetch(new URL(path, server.url));
      expect([refused.status, await refused.text()], path).to.deep.equal([403, await refusal()]);
    }
  });
  const refusal = async (): Promise<string> => (await fetch(new URL("/", server.url))).text();

  it("tells a reverse proxy not to buffer the stream", async () => {
    const { headers, body } = await fetch(`${server.url}stream`);
    await body!.cancel();
    expect(headers.get("x-accel-buffering")).to.equal("no");
  });

  it("refuses requests whose path is no path of a URL", async () => {
    for (const path of ["//", "//[", "*"]) {
      const { port } = new URL(server.url);
      const status = await new Promise((resolve, reject) =>
        request({ port, path }, (response) => resolve(response.resume().statusCode))
          .on("error", reject)
          .end(),
      );
      expect(status, path).to.equal(403);
    }
  });

  it("accepts no changes, and has no other files", async () => {
    expect((await fetch(server.url, { method: "POST" })).status).to.equal(405);
    expect((await fetch(`${server.url}..%2f..%2fetc/passwd`)).status).to.equal(404);
    expect(await (await fetch(`${server.url}logs?service=web`)).json()).to.deep.equal([
      { task: "web", at: 0, text: "line" },
    ]);
  });

  it("reads older events, and ignores a time that is none", async () => {
    const read = async (query: string) => (await fetch(`${server.url}events?${query}`)).json();
    expect(await read("until=1779808800000&kind=wrong&find=web")).to.deep.equal({
      events: [],
      next: 0,
      missingBefore: 0,
    });
    await read("until=-1");
    await read("until=1e999");
    expect(asked).to.deep.equal([
      [1_779_808_800_000, { kind: "wrong", find: "web" }],
      [0, { kind: "", find: "" }],
      [0, { kind: "", find: "" }],
    ]);
  });

  it("sends the whole state first, and to a browser that comes back only what it missed", async () => {
    feed.put("node", "1", sampleNode({ name: "first" }));
    const first = await read();
    expect(first.message.isComplete).to.equal(true);
    expect(first.message.changes.node).to.have.all.keys("1");
    feed.put("node", "2", sampleNode({ name: "second" }));
    feed.next(Date.now());
    const missed = await read(first.id);
    expect(missed.message.isComplete).to.equal(false);
    expect(missed.message.changes.node).to.include.keys("2");
  });

  it("reads the cluster only while somebody looks", async () => {
    while (running > 0) await new Promise((resolve) => setTimeout(resolve, 5));
    await read();
    while (running > 0) await new Promise((resolve) => setTimeout(resolve, 5));
  });

  it("does not blame the managers for data that is old because nobody looked", async () => {
    answers = false;
    const { message } = await read();
    expect(message.changes.source!.state).to.include({ error: "reading the cluster again" });
  });
});
