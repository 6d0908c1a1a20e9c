import { zstdCompressSync } from "node:zlib";
import { expect } from "chai";
import { checkPlatform, nodeArchitecture } from "./platform.ts";
import { type Fault, hangUp, type ImageShape, type MockRegistry, OCI, refuse } from "./testing/mock-registry.ts";
import { cleanUp, errorText, type RegistryNode, startMock, startNode } from "./testing/registry-node.ts";

const DOCKER = {
  manifestType: "application/vnd.docker.distribution.manifest.v2+json",
  configType: "application/vnd.docker.container.image.v1+json",
};
const DOCKER_LAYER = "application/vnd.docker.image.rootfs.diff.tar";

describe("a registry with the habits of Docker Hub", () => {
  let hub: MockRegistry;
  let node: RegistryNode;
  let name: string;
  let layer: string;
  beforeEach(async () => {
    [hub, node] = [await startMock("hub"), await startNode()];
    name = `${hub.host}/web`;
    ({ layer } = await hub.image("web"));
  });
  afterEach(cleanUp);

  const entry = async (architecture: string, variant = ""): Promise<object> => ({
    ...(await hub.image(architecture + variant, { architecture })),
    platform: { os: "linux", architecture, variant },
  });
  const manifestRequests = (): string[] =>
    hub.requests
      .splice(0)
      .filter((line) => line.includes("/manifests/"))
      .map((line) => line.split(" ")[0]!);
  const architectures = async (): Promise<string[] | undefined> =>
    (await node.registry.describe(name)).platforms?.items.map(({ architecture }) => architecture);

  it("gets one HEAD for a tag, and one GET for each manifest ever", async () => {
    const { digest } = hub.index(await entry("s390x"), await entry(nodeArchitecture));
    expect([await node.registry.resolve(name), manifestRequests()]).to.deep.equal([digest, ["HEAD"]]);
    expect([await architectures(), manifestRequests()]).to.deep.equal([
      ["s390x", nodeArchitecture],
      ["HEAD", "GET"],
    ]);
    await Promise.all([node.pull(name), node.pull(name)]);
    expect(manifestRequests().sort()).to.deep.equal(["GET", "HEAD", "HEAD"]);
    await architectures();
    expect([await node.pull(name), hub.requests]).to.deep.equal([
      nodeArchitecture,
      Array(2).fill("HEAD /v2/web/manifests/latest"),
    ]);
  });

  it("tells the platform of an image without an index, before any layer is sent", async () => {
    ({ layer } = await hub.image("other", { architecture: "s390x" }));
    expect(await architectures()).to.deep.equal(["s390x"]);
    expect(await node.pull(name, { mustRun: true })).to.match(/^unsupported .*--platform linux\/s390x/);
    expect(await node.pull(name, { platform: "mips" })).to.match(/^unsupported /);
    expect(hub.requests.join()).not.to.contain(layer);
    expect(await node.pull(name, { platform: "s390x" })).to.equal("other");
  });

  it("sends its only image although that is for another architecture", async () => {
    await hub.image("other", { architecture: "s390x" });
    expect(await node.pull(name)).to.equal("other");
    const { config } = node.images.inspect(name);
    expect(checkPlatform(name, config, "")).to.contain("is for linux/s390x");
    expect(checkPlatform(name, config, "s390x")).to.equal(undefined);
  });

  it("still resolves tags when its limit is reached, and the pull names the limit", async () => {
    hub.fail(
      /GET .*manifests/,
      refuse(429, "TOOMANYREQUESTS", "You have reached your pull rate limit", { "retry-after": "21600" }),
    );
    expect(await architectures()).to.equal(undefined);
    expect(await node.pull(name)).to.match(/^unavailable .*429 .*21600 s.*your pull rate limit.*tsctl login/);
    expect(node.pauses).to.deep.equal([]);
  });

  it("is left alone for the time in Retry-After", async () => {
    const dates = { date: "Thu, 01 Jan 2026 00:00:00 GMT", "retry-after": "Thu, 01 Jan 2026 00:00:30 GMT" };
    hub.fail(/manifests/, refuse(429, "", "", { "retry-after": "7" }), 1);
    hub.fail(/blobs/, refuse(503, "", "", dates), 1);
    expect([await node.pull(name), node.pauses]).to.deep.equal(["web", [7_000, 30_000]]);
  });

  for (const [kind, fault] of Object.entries({
    408: refuse(408),
    429: refuse(429),
    502: refuse(502),
    "a closed connection": hangUp,
  }))
    it(`may answer each step once with ${kind}`, async () => {
      const steps = ["/v2/$", "/token", "HEAD", "GET .*manifests", "blobs", `blobs/${layer}`, `storage/${layer}`];
      for (const step of steps) hub.fail(new RegExp(step), fault, 1);
      expect([await node.pull(name), node.pauses.length]).to.deep.equal(["web", steps.length]);
    });

  const page: Fault = (response) => response.end("<html>");
  const lasting: readonly [RegExp, Fault, RegExp, pauses: number][] = [
    [/manifests/, refuse(503), /^unavailable .*503 Service Unavailable/, 4],
    [/manifests/, refuse(429, "", "slow\x1b down"), /^unavailable .*rate limit.*slow down/, 4],
    [/manifests/, hangUp, /^unavailable .*was closed/, 4],
    [/manifests/, refuse(404, "NAME_UNKNOWN"), /^not_found .*name unknown/, 0],
    [/manifests/, refuse(403), /^forbidden .*403 Forbidden/, 0],
    [/manifests/, refuse(412, "DENIED", "3 vulnerabilities"), /^forbidden .*412 .*3 vulnerabilities\. Ask the/, 0],
    [/blobs/, refuse(451), /^forbidden .*451/, 0],
    [/manifests/, page, /^unavailable .*not a manifest/, 0],
    [/manifests/, (response) => response.end('{"schemaVersion":1}'), /^invalid .*obsolete schema 1/, 0],
    [/manifests/, (response) => response.end(Buffer.alloc(9 << 20)), /^invalid .*more than 8388608 bytes/, 0],
    [
      /manifests/,
      (response, { url }) => response.writeHead(302, { location: url }).end(),
      /^unavailable .*redirects more/,
      0,
    ],
    [/token/, refuse(403), /^forbidden .*token service.*403/, 0],
    [/token/, refuse(404), /^unavailable .*token service.*404/, 0],
    [/token/, page, /^unavailable .*no token/, 4],
    [/storage/, refuse(403), /^unavailable .*storage.*403/, 4],
  ];
  for (const [step, fault, error, pauses] of lasting)
    it(`is reported as ${error.source}`, async () => {
      hub.fail(step, fault);
      expect(await node.pull(name)).to.match(error);
      expect(node.pauses.map((ms) => Math.floor(Math.log2(ms / 500)))).to.deep.equal([0, 1, 2, 3].slice(0, pauses));
    });

  it("may answer late, like a cache that copies the image first. Only a pull waits for that", async () => {
    const impatient = await startNode({}, { answerLimitMs: 300 });
    const manifest = hub.content.get("latest")!;
    hub.fail(/manifests/, (response) => setTimeout(() => response.end(manifest), 900));
    expect(await impatient.pull(name)).to.equal("web");
    expect(await impatient.registry.resolve(name).catch(errorText)).to.match(/^unavailable .*within.*image pull/);
  });

  it("may refuse a request for other reasons than the password", async () => {
    await node.registry.login(hub.host, "joe", hub.password);
    hub.fail(/manifests/, refuse(412, "PROJECTPOLICYVIOLATION"));
    expect(await node.pull(name)).to.match(/^forbidden .*412/);
    expect(manifestRequests()).to.deep.equal(["HEAD", "GET"]);
    hub.fail(/v2\/$/, refuse(405));
    expect(await node.registry.login(hub.host, "joe", hub.password).catch(errorText)).to.match(
      /registry: .*405.*address/,
    );
    expect(await node.registry.credentialsFor([hub.host])).to.have.lengthOf(1);
  });

  it("may end a token early", async () => {
    hub.fail(
      new RegExp(layer),
      () => {
        hub.tokens.clear();
        return "pass";
      },
      1,
    );
    expect([await node.pull(name), node.pauses]).to.deep.equal(["web", []]);
  });

  it("may lack HEAD or Docker-Content-Digest", async () => {
    const { digest } = await hub.image("web");
    for (const fault of [refuse(405), refuse(404), page]) {
      hub.fail(/HEAD/, fault, 1);
      expect(await node.registry.resolve(name)).to.equal(digest);
    }
  });

  for (const range of ["obeys", "ignores", "refuses"] as const)
    it(`is asked for the rest of a broken layer, and ${range} the range`, async () => {
      const bytes = hub.content.get(layer)!;
      const step = new RegExp(`storage/${layer}`);
      const ranges: unknown[] = [];
      const answers = {
        obeys: () => "pass",
        ignores: (response) => response.end(bytes),
        refuses: refuse(416),
      } satisfies Record<string, Fault>;
      hub.fail(step, (response) => response.writeHead(200).end(bytes.subarray(0, 20)), 1);
      hub.fail(step, (response, { headers }) => {
        if (headers.range === undefined) return "pass";
        ranges.push(headers.range);
        return answers[range](response);
      });
      expect([await node.pull(name), ranges]).to.deep.equal(["web", ["bytes=20-"]]);
    });

  it("may break a layer any number of times, as long as each attempt gets further", async () => {
    const bytes = hub.content.get(layer)!;
    const step = new RegExp(`storage/${layer}`);
    hub.fail(step, (response) => response.writeHead(200).end(bytes.subarray(0, 5)), 5);
    expect(await node.pull(name)).to.match(/^unavailable .*ended after 5 of/);
    hub.fail(step, (response, { headers }) => {
      const from = Number(/\d+/.exec(headers.range ?? "0"));
      response.writeHead(from > 0 ? 206 : 200).end(bytes.subarray(from, from + 5));
    });
    expect(await node.pull(name)).to.equal("web");
  });

  it("sees the connection close when a pull is cancelled, which has reported progress", async () => {
    const stop = new AbortController();
    const closed = new Promise((resolve) =>
      hub.fail(new RegExp(layer), (response) => response.on("close", resolve).write("abc")),
    );
    const onProgress = (_: string, bytes: number): void => {
      if (bytes === 3) stop.abort();
    };
    expect(await node.pull(name, { signal: stop.signal, onProgress })).to.match(/^cancelled/);
    await closed;
  });

  it("may redirect to another registry with its own tokens", async () => {
    const other = await startMock("ghcr");
    await other.image("moved");
    hub.fail(/v2\/web/, (response, { url }) =>
      response.writeHead(307, { location: `http://${other.host}${url}` }).end(),
    );
    expect(await node.pull(name)).to.equal("moved");
  });

  it("lists tags in pages", async () => {
    hub.fail(/list$/, (response) =>
      response.setHeader("link", '</v2/web/tags/list?last=a>; rel="next"').end('{"tags":["a"]}'),
    );
    hub.fail(/last=a/, (response) => response.end('{"tags":["b"]}'));
    expect(await node.registry.tags(name)).to.deep.equal(["a", "b"]);
  });

  const shapes: Record<string, ImageShape> = {
    "OCI layers in Docker's manifest": DOCKER,
    "zstd in Docker's manifest": {
      ...DOCKER,
      compress: zstdCompressSync,
      layer: { mediaType: `${DOCKER_LAYER}.zstd` },
    },
    "Docker's layers in an OCI manifest": { layer: { mediaType: `${DOCKER_LAYER}.gzip` } },
    "only Docker's types": { ...DOCKER, layer: { mediaType: `${DOCKER_LAYER}.gzip` } },
    "a plain layer that is called gzip": { compress: (bytes) => bytes },
  };
  for (const [title, shape] of Object.entries(shapes))
    it(`sends and takes an image with ${title}`, async () => {
      await hub.image(title, shape);
      expect(await node.pull(name)).to.equal(title);
      hub.content.clear();
      await node.registry.push(name);
      expect(await (await startNode()).pull(name)).to.equal(title);
    });

  it("is the only source of layers that have other URLs", async () => {
    const foreign: ImageShape = { layer: { urls: [`http://${hub.host}/elsewhere`] } };
    await hub.image("here", foreign);
    expect(await node.pull(name)).to.equal("here");
    hub.content.delete((await hub.image("there", foreign)).layer);
    expect(await node.pull(name)).to.match(/^invalid .*at another URL/);
  });

  it("sends the wanted variant", async () => {
    hub.index(await entry("arm", "v5"), await entry("arm", "v7"));
    expect(await node.pull(name, { platform: "linux/arm/v7" })).to.equal("armv7");
    expect(await node.pull(name, { platform: "linux/arm/v6" })).to.equal("armv5");
    expect(await node.pull(name, { platform: "s390x" })).to.match(/^not_found .*linux\/arm\/v5, linux\/arm\/v7/);
  });

  const narrower = nodeArchitecture === "amd64" ? "386" : "arm";
  const indexes: Record<string, () => Promise<[entries: object[], file: string, architectures: string[]]>> = {
    "nested indexes and attestations": async () => {
      const attestation = {
        ...hub.add(`${OCI}.manifest.v1+json`, {}),
        platform: { os: "unknown", architecture: "unknown" },
      };
      const inner = [hub.index(await entry("s390x")), hub.index(attestation, await entry(nodeArchitecture))];
      return [inner, nodeArchitecture, ["s390x", nodeArchitecture]];
    },
    "no platforms": async () => [
      [await hub.image("a", { architecture: "s390x" }), await hub.image("b")],
      "b",
      ["s390x", nodeArchitecture],
    ],
    "only a 32-bit image": async () => [[await entry(narrower)], narrower, [narrower]],
    "another architecture than the configuration": async () => [
      [{ ...(await entry("s390x")), platform: { os: "linux", architecture: nodeArchitecture } }],
      "s390x",
      [nodeArchitecture],
    ],
  };
  for (const [title, make] of Object.entries(indexes))
    it(`sends an index with ${title}, which the node can pass on`, async () => {
      const [entries, file, listed] = await make();
      const { digest } = hub.index(...entries);
      expect([await node.pull(name), await architectures()]).to.deep.equal([file, listed]);
      // The node then has the image under two indexes.
      hub.index(...entries, ...entries);
      expect(await node.pull(name)).to.equal(file);
      const other = await startNode();
      await other.images.load(await node.images.save([digest], []), { digest, names: [], isPulled: false });
      expect(other.images.resolve(digest)!.digest).to.equal(node.images.resolve(name)!.digest);
    });

  it("can't nest indexes without end", async () => {
    let index = hub.index();
    for (let depth = 0; depth < 20; depth++) index = hub.index(index, index);
    expect(await node.pull(name)).to.match(/^invalid .*more than 32 nested/);
  });

  it("gets a push again after transient failures, but not after a refusal", async () => {
    await node.pull(name);
    hub.content.clear();
    hub.fail(/POST/, refuse(503), 1);
    hub.fail(/PATCH/, hangUp, 1);
    hub.fail(/PUT .*manifests/, refuse(429, "TOOMANYREQUESTS"), 1);
    const { digest } = await node.registry.push(name);
    expect([await node.registry.resolve(name), node.pauses.length]).to.deep.equal([digest, 3]);
    hub.fail(/token/, (response) => response.writeHead(403).end());
    expect(await node.registry.push(name).catch(errorText)).to.match(/^forbidden .*403/);
    expect(node.pauses).to.have.lengthOf(3);
  });

  it("may end a token during a push", async () => {
    await node.pull(name);
    hub.content.clear();
    hub.fail(
      /PUT .*manifests/,
      () => {
        hub.tokens.clear();
        return "pass";
      },
      1,
    );
    expect((await node.registry.push(name)).digest).to.equal(await node.registry.resolve(name));
  });
});
