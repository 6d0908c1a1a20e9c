// Sends the same requests to a node and to Debian's dockerd, and compares the answers. The tests only pass as a whole.

import { once } from "node:events";
import { request } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { expect } from "chai";
import { type Answer, differences } from "#test-cluster/e2e/clients/dockerd/differences.ts";
import { INTENDED } from "#test-cluster/e2e/clients/dockerd/intended.ts";
import { REQUESTS, type Request } from "#test-cluster/e2e/clients/dockerd/requests.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { hostOf } from "#test-cluster/release/hosts/host.ts";
import { startDockerd } from "#test-cluster/release/hosts/programs.ts";

type Client = (request: Request) => Promise<Answer>;

const clientOf = (socketPath: string): Client => {
  let last = "";
  return async ([line, sent]) => {
    const [method, path] = line.replace("{last}", last).split(" ");
    const options = {
      socketPath,
      method,
      path: encodeURI(`/v1.41${path}`),
      headers: { "Content-Type": "application/json" },
    };
    const [response] = await once(request(options).end(JSON.stringify(sent)), "response");
    const content = await text(response);
    const body = content === "" ? undefined : JSON.parse(content);
    if (response.statusCode === 201) last = body.Id;
    return { status: response.statusCode, body };
  };
};

describe("a node answers like dockerd", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let tswarm: Client;
  let dockerd: Client;
  const seen: string[] = [];

  before(async () => {
    await findCluster("answers")?.down();
    cluster = await createCluster({ name: "answers", number: 236, nodes: 2, images: await usualArchives() });
    const host = hostOf(cluster, "node2");
    await Promise.all([cluster.startAgent("node1"), startDockerd(host)]);
    const socket = join(cluster.node("node1").dir, "run/docker.sock");
    const archive = (await usualArchives()).find((path) => path.includes("busybox"))!;
    await host.sh('docker -H unix:///run/docker.sock load -i "$1"', archive);
    tswarm = clientOf(socket);
    await eventually("the node answers", 5_000, () => tswarm(["GET /info"]));
    dockerd = clientOf(`/proc/${await host.sh("cat /run/docker.pid")}/root/run/docker.sock`);
  });
  after(() => cluster?.down());

  for (const [subject, requests] of Object.entries(REQUESTS))
    it(`about ${subject}`, async () => {
      const found: string[] = [];
      for (const sent of requests) {
        const [ours, theirs] = await Promise.all([tswarm(sent), dockerd(sent)]);
        const lines = differences(ours, theirs);
        const path = /\b(?:task|annotations)\.[a-z].*/.exec(JSON.stringify(ours));
        if (path !== null) lines.push(`internal path: ${path[0]}`);
        found.push(...lines.map((line) => `${sent[0]} ${JSON.stringify(sent[1]) ?? ""} => ${line}`));
      }
      seen.push(...found);
      const unexpected = found.filter((line) => !INTENDED.some((pattern) => pattern.test(line)));
      expect(unexpected.length, `\n${unexpected.join("\n")}\n`).to.equal(0);
    });

  it("except for differences that still exist", () => {
    expect(INTENDED.filter((pattern) => !seen.some((line) => pattern.test(line)))).to.deep.equal([]);
  });
});
