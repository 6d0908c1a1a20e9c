import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { createServer, get, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { gzipSync } from "node:zlib";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { createRegistry, type Registry } from "./registry.ts";
import { type ImageStore, openImageStore } from "./store.ts";
import { publish, publishIndex, type RegistryServer, startRegistry } from "./testing/registry-server.ts";
import { configOf, digestOf, dockerArchive, inPieces, tar } from "./testing/testdata-archives.ts";

const failure = async (act: () => Promise<unknown>): Promise<string> => {
  try {
    await act();
  } catch (thrown) {
    return thrown instanceof TswarmError ? `${thrown.code} ${thrown.message}` : `not a TswarmError: ${thrown}`;
  }
  return "nothing thrown";
};

const layer = (name: string, content = name) => tar([{ name, content }]);
const unused = () => false;

describe("registry", () => {
  let root: string;
  let server: RegistryServer;
  let images: ImageStore;
  let registry: Registry;

  const openStore = async (name: string) => {
    images = await openImageStore({ dir: join(root, name), logger: silentLogger });
    registry = createRegistry({ images, credentials: join(root, `${name}.json`), runDir: root, sleep: async () => {} });
  };
  const fileOf = (ref: string, name: string, at = 0) =>
    readFileSync(join(images.resolve(ref)!.layers.at(at)!, name), "utf8");
  const blobRequests = (of: RegistryServer = server) =>
    of.requests().filter((line) => /^GET .*\/blobs\/sha256/.test(line));

  before(async () => {
    root = mkdtempSync(join(tmpdir(), "tswarm-pull-"));
    server = await startRegistry(join(root, "data"));
  });
  after(() => {
    server.close();
    rmSync(root, { recursive: true, force: true });
  });
  beforeEach(async () => openStore(`node-${process.hrtime.bigint()}`));

  it("lists the tags of a repository in the registry and on the node", async () => {
    const name = `${server.host}/lib/tags`;
    for (const tag of ["b", "a"]) await publish(server.host, "lib/tags", tag, [await layer(tag)]);
    expect(await registry.tags(name)).to.deep.equal(["a", "b"]);
    expect(await failure(async () => registry.ownTags(name))).to.match(/^not_found .*this node has no tags/);
    await registry.pull(`${name}:b`, "");
    expect(registry.ownTags(name)).to.deep.equal(["b"]);
    expect(await failure(() => registry.tags(`${name}:a`))).to.match(/^invalid .*Leave out the tag/);
  });

  it("remembers where an image is from when its name has moved, unless a user has named it", async () => {
    const name = `${server.host}/lib/moving`;
    const sources = (digest: string) => images.uses().find((image) => image.digest === digest)?.sources;
    await publish(server.host, "lib/moving", "1", [await layer("old")]);
    const { digest } = (await registry.pull(`${name}:1`, "")).image;
    await publish(server.host, "lib/moving", "1", [await layer("new")]);
    await registry.pull(`${name}:1`, "");
    expect(sources(digest)).to.deep.equal([`${name}@${digest}`]);
    expect(await registry.resolve(`${name}@${digest}`)).to.equal(digest);
    await images.tag(digest, "localhost/mine:1");
    expect(sources(digest)).to.deep.equal([]);
    const [loaded] = await images.load(inPieces(await dockerArchive([`${name}:2`], [await layer("loaded")])));
    expect(sources(loaded!.digest)).to.deep.equal([]);
  });

  it("pulls an image with its digest, and only the layers that the node does not have", async () => {
    const base = await layer("base");
    const first = await publish(server.host, "lib/web", "1", [base, await layer("one")]);
    await publish(server.host, "lib/web", "2", [base, await layer("two")]);
    const name = `${server.host}/lib/web`;
    const { image, isNew } = await registry.pull(`${name}:1`, "");
    expect([image, isNew]).to.deep.equal([
      {
        digest: first,
        names: [`${name}:1`],
        sizeBytes: 7,
        indexDigests: [],
        pulledNames: [`${name}:1`],
        pushedNames: [],
      },
      true,
    ]);
    expect(await registry.resolve(`${name}:1`)).to.equal(first);
    const before = blobRequests().length;
    await registry.pull(`${name}:2`, "");
    expect(fileOf(`${name}:2`, "two", 1)).to.equal("two");
    // The configuration and the new layer.
    expect(blobRequests().length - before).to.equal(2);
    expect((await registry.pull(`${name}:1`, "")).isNew).to.equal(false);
  });

  it("knows the image of this platform by the digest of its index, also on the node that it is sent to", async () => {
    const index = await publishIndex(server.host, "multi", "latest", [await layer("a"), await layer("b")]);
    const name = `${server.host}/multi:latest`;
    const { image } = await registry.pull(name, "");
    expect([image.indexDigests, image.digest === index]).to.deep.equal([[index], false]);
    expect(fileOf(index, "b", 1)).to.equal("b");

    const { image: foreign } = await registry.pull(name, "", { platform: "s390x" });
    expect([foreign.names, foreign.indexDigests]).to.deep.equal([[name], []]);
    expect(images.resolve(index)!.digest).to.equal(image.digest);
    expect(await failure(() => registry.pull(name, "", { platform: "mips" }))).to.match(
      /no image for linux\/mips\. .*s390x/,
    );

    const sent = await images.save([index]);
    await openStore("other");
    const wanted = { digest: index, names: ["web:1"], isPulled: false };
    expect((await images.load(sent, wanted))[0]).to.deep.include({ digest: image.digest, names: ["web:1"] });
    expect(images.resolve(index)!.digest).to.equal(image.digest);
  });

  it("transfers an image once for pulls at the same time, and cancels a pull when nobody waits for it", async () => {
    await publish(server.host, "shared", "1", [await layer("s")]);
    const before = blobRequests().length;
    const name = `${server.host}/shared:1`;
    const digest = await registry.resolve(name);
    const left = new AbortController();
    const leaving = registry.pull(name, digest, { signal: left.signal }).catch((error) => error.message);
    const pulls = Promise.all([registry.pull(name, ""), registry.pull(name, digest)]);
    left.abort(new Error("the task was removed"));
    expect(await leaving).to.match(/removed|cancelled/);
    expect((await pulls).map(({ image }) => image.digest)).to.deep.equal([digest, digest]);
    expect(blobRequests().length - before).to.equal(2);
  });

  it("keeps its images when one is removed during a pull", async () => {
    const base = await layer("shared-base");
    await publish(server.host, "kept", "1", [base]);
    await publish(server.host, "kept", "2", [base, await layer("big", "x".repeat(1 << 20))]);
    await registry.pull(`${server.host}/kept:1`, "");
    const pulling = registry.pull(`${server.host}/kept:2`, "");
    await images.remove(`${server.host}/kept:1`, { force: false, inUse: unused });
    await pulling;
    expect(fileOf(`${server.host}/kept:2`, "shared-base")).to.equal("shared-base");
  });

  it("does not take the name of a loaded image for a task", async () => {
    const name = `${server.host}/own:1`;
    const digest = await publish(server.host, "own", "1", [await layer("theirs")]);
    await images.load(inPieces(await dockerArchive([name], [await layer("mine")])));
    await registry.pull(name, digest, { keepsLoaded: true });
    expect([fileOf(name, "mine"), fileOf(digest, "theirs")]).to.deep.equal(["mine", "theirs"]);
    await registry.pull(name, "");
    expect(fileOf(name, "theirs")).to.equal("theirs");
  });

  it("pushes an image, which has the same content when it is pulled", async () => {
    await images.load(inPieces(await dockerArchive(["a:1"], [await layer("pushed")])));
    const name = `${server.host}/team/a:1`;
    await images.tag("a:1", name);
    const { digest, manifestBytes } = await registry.push(name);
    expect(manifestBytes).to.equal((await registry.manifest(name)).manifest.length);
    const repoDigest = `${server.host}/team/a@${digest}`;
    expect(images.list()[0]!.repoDigests).to.deep.equal([repoDigest]);
    expect(images.resolve(repoDigest)!.names).to.include(name);
    await openStore("puller");
    await registry.pull(repoDigest, "");
    expect(images.list()[0]!.repoDigests).to.deep.equal([repoDigest]);
    expect((await registry.pull(name, "")).image.digest).to.equal(digest);
    expect(fileOf(name, "pushed")).to.equal("pushed");
  });

  it("refuses another image than the one with the wanted digest", async () => {
    const hostile = createServer((_, response) => {
      response.setHeader("content-type", "application/vnd.oci.image.manifest.v1+json").end('{"schemaVersion":2}');
    }).listen(0, "127.0.0.1");
    await once(hostile, "listening");
    const name = `127.0.0.1:${(hostile.address() as AddressInfo).port}/web`;
    const digest = `sha256:${"a".repeat(64)}`;
    const refusal = /^invalid image: .*the registry has sent sha256:\w+ instead of sha256:aaaa/;
    expect(await failure(() => registry.resolve(`${name}@${digest}`))).to.match(refusal);
    expect(await failure(() => registry.pull(`${name}:1`, digest))).to.match(refusal);
    hostile.close();
  });

  describe("that misbehaves when a layer is requested", () => {
    /** Returns the error of a pull, after which no files may be left. */
    const pull = async (
      size: number,
      answer: (response: ServerResponse) => void,
      maxSilenceMs?: number,
    ): Promise<string> => {
      const config = configOf([Buffer.of()]);
      const mediaType = "application/vnd.oci.image.manifest.v1+json";
      const manifest = JSON.stringify({
        schemaVersion: 2,
        config: {
          mediaType: "application/vnd.oci.image.config.v1+json",
          digest: digestOf(config),
          size: config.length,
        },
        layers: [{ mediaType: "application/vnd.oci.image.layer.v1.tar", digest: digestOf(Buffer.of()), size }],
      });
      const hostile = createServer(({ url = "" }, response) => {
        if (url.endsWith(digestOf(Buffer.of()))) answer(response);
        else response.setHeader("content-type", mediaType).end(url.includes("/blobs/") ? config : manifest);
      }).listen(0, "127.0.0.1");
      await once(hostile, "listening");
      const dir = mkdtempSync(join(root, "misled-"));
      const store = await openImageStore({ dir, logger: silentLogger });
      const impatient = createRegistry({ images: store, credentials: join(root, "none"), runDir: root, maxSilenceMs });
      const error = await failure(() => impatient.pull(`127.0.0.1:${(hostile.address() as AddressInfo).port}/web`, ""));
      hostile.close();
      for (const folder of ["blobs/sha256", "tmp"]) expect(readdirSync(join(dir, folder))).to.deep.equal([]);
      return error;
    };

    it("can't fill the disk", async () => {
      const tooMuch = await pull(10, (response) => response.write(Buffer.alloc(1 << 20)));
      expect(tooMuch).to.match(/^invalid .*sends more than the \d+ bytes that the manifest lists/);
      expect(await pull(2 ** 52, (response) => response.end())).to.match(
        /^exhausted .*no space left .*needs \d+ bytes/,
      );
    });

    it("can't keep a pull waiting", async () => {
      expect(await pull(10, (response) => response.write("x"), 1_000)).to.match(
        /^unavailable .*has sent nothing for 1 s/,
      );
    });

    it("is named as the cause of a wrong digest", async () => {
      expect(await pull(10, (response) => response.end("x"))).to.match(/^invalid .*has sent wrong data/);
    });
  });

  it("does not ask for many images at once", async () => {
    let active = 0;
    let most = 0;
    const slow = createServer((_, response) => {
      most = Math.max(most, ++active);
      setTimeout(() => response.end('{"schemaVersion":2}', () => active--), 50);
    }).listen(0, "127.0.0.1");
    await once(slow, "listening");
    const host = `127.0.0.1:${(slow.address() as AddressInfo).port}`;
    await Promise.all(Array.from({ length: 24 }, (_, i) => registry.resolve(`${host}/web${i}`)));
    expect(most).to.be.within(2, 8);
    slow.close();
  });

  it("reports what the registry says, and leaves nothing behind", async () => {
    const name = `${server.host}/none:1`;
    expect(await failure(() => registry.pull(name, ""))).to.match(/^not_found image: .*none:1: .*manifest unknown\./);
    expect(await failure(() => registry.pull("127.0.0.1:1/x", ""))).to.match(
      /^unavailable image: .*connection refused/,
    );
    expect(await failure(() => registry.pull("A B", ""))).to.match(/^invalid image: "A B" is not the name/);
    expect(await failure(() => registry.pull("localhost/web:1", ""))).to.match(/^not_found .*tsctl image load/);
    expect(await failure(() => registry.push("localhost/web:1"))).to.contain("Tag it with the name of a registry");
    expect(images.list()).to.deep.equal([]);
  });

  it("removes the blobs of an image that it can't unpack", async () => {
    await openStore("hostile");
    await publish(server.host, "hostile", "1", [await layer("good"), await layer("../outside")]);
    expect(await failure(() => registry.pull(`${server.host}/hostile:1`, ""))).to.match(/^invalid .*entry with \.\./);
    for (const folder of ["blobs/sha256", "layers", "tmp"])
      expect(readdirSync(join(root, "hostile", folder)), folder).to.deep.equal([]);
  });

  describe("with TLS and passwords", () => {
    // Certificates of registries on the loopback addresses 127.0.0.0/8 are not checked.
    const address = `198.51.100.${(process.pid % 250) + 1}`;
    let guarded: RegistryServer;
    let certificates: string;
    before(async () => {
      execFileSync("ip", ["address", "add", `${address}/32`, "dev", "lo"]);
      guarded = await startRegistry(join(root, "data"), { address, isProtected: true });
      certificates = join("/etc/docker/certs.d", guarded.host);
    });
    after(() => {
      guarded.close();
      rmSync(certificates, { recursive: true, force: true });
      execFileSync("ip", ["address", "del", `${address}/32`, "dev", "lo"]);
    });

    it("checks the certificate, and uses the credentials of a login", async () => {
      await publish(server.host, "private", "1", [await layer("p")]);
      const name = `${guarded.host}/private:1`;
      expect(await failure(() => registry.pull(name, ""))).to.match(/^unavailable .*x509.*certs\.d\/198.*ca\.crt/);
      mkdirSync(certificates, { recursive: true });
      cpSync(guarded.caFile, join(certificates, "ca.crt"));
      expect(await failure(() => registry.pull(name, ""))).to.match(/^forbidden .*tsctl login -u USER 198\./);
      expect(await failure(() => registry.login(guarded.host, "joe", "wrong"))).to.match(
        /^unauthenticated password: .* for the user joe\. Check the user name and the password\.$/,
      );
      expect(await failure(() => registry.login("127.0.0.1:1", "joe", "secret"))).to.match(
        /^unavailable registry: .*Check the address/,
      );
      await registry.login(guarded.host, "joe", "secret", { checkOnly: true });
      expect(await registry.credentialsFor([guarded.host])).to.deep.equal([]);
      await registry.login(guarded.host, "joe", "secret");
      await registry.pull(name, "");
      expect(fileOf(name, "p")).to.equal("p");
      const [auth] = await registry.credentialsFor(["docker.io", guarded.host]);
      await registry.logout(guarded.host);
      expect(await registry.credentialsFor([guarded.host])).to.deep.equal([]);
      expect(await registry.resolve(name, auth!.data)).to.match(/^sha256:/);
      expect(readdirSync(root).filter((file) => file.startsWith("registry-auth"))).to.deep.equal([]);
      expect(await failure(() => registry.resolve(name))).to.match(/^forbidden /);
    });
  });

  describe("whose connection breaks in the middle of a layer", () => {
    let small: string;
    let large: string;
    before(async () => {
      const layers = [await layer("small"), await tar([{ name: "large", content: randomBytes(1 << 20) }])];
      [small, large] = layers.map((bytes) => digestOf(gzipSync(bytes))) as [string, string];
      await publish(server.host, "breaks", "1", layers);
    });

    /**
     * Pulls the image into the store `name`. The first `breaks` answers with the large layer end after a part of it, when the
     * small one is complete and `beforeBreak` has returned. Returns the error, and how often each layer was requested.
     */
    const pull = async (name: string, breaks: number, beforeBreak = (): void => {}) => {
      const requests: string[] = [];
      const countOf = (digest: string): number => requests.filter((url) => url.endsWith(digest)).length;
      const cut = async (response: ServerResponse): Promise<void> => {
        while (!existsSync(join(root, name, "blobs", small.replace(":", "/")))) await sleep(10);
        beforeBreak();
        response.socket!.end();
      };
      const proxy = createServer(({ url = "", headers }, response) => {
        requests.push(url);
        get(`http://${server.host}${url}`, { headers }, (answer) => {
          response.writeHead(answer.statusCode!, answer.headers);
          if (!url.endsWith(large) || countOf(large) > breaks) answer.pipe(response);
          // Attempts that get further don't count.
          else if (countOf(large) > 2) void cut(response);
          else answer.once("data", (piece) => response.write(piece, () => void cut(response)));
        });
      }).listen(0, "127.0.0.1");
      await once(proxy, "listening");
      await openStore(name);
      const error = await failure(() =>
        registry.pull(`127.0.0.1:${(proxy.address() as AddressInfo).port}/breaks:1`, ""),
      );
      proxy.close();
      return { error, requests: [countOf(small), countOf(large)] };
    };

    it("tries again without the layers that are complete, but not for ever", async () => {
      expect(await pull("twice", 2)).to.deep.equal({ error: "nothing thrown", requests: [1, 3] });
      const { error, requests } = await pull("always", Number.POSITIVE_INFINITY);
      expect([error.split(" ")[0], requests[0]]).to.deep.equal(["unavailable", 1]);
    });

    it("keeps the layers that are complete if the agent ends", async () => {
      const copyDisk = (): void => void execFileSync("cp", ["-a", join(root, "killed"), join(root, "restarted")]);
      await pull("killed", 1, copyDisk);
      expect(await pull("restarted", 0)).to.deep.equal({ error: "nothing thrown", requests: [0, 1] });
    });
  });

  it("continues after an interrupted pull", async () => {
    const digest = await publish(server.host, "cut", "1", [await layer("big", "x".repeat(8 << 20))]);
    const cut = new AbortController();
    const pulling = registry.pull(`${server.host}/cut:1`, digest, { signal: cut.signal }).catch(() => {});
    const dir = join(
      root,
      readdirSync(root)
        .filter((name) => name.startsWith("node-"))
        .sort()
        .at(-1)!,
    );
    while (readdirSync(join(dir, "tmp")).length === 0) await new Promise((resolve) => setTimeout(resolve, 1));
    cut.abort();
    await pulling;
    expect(images.list()).to.deep.equal([]);
    images = await openImageStore({ dir, logger: silentLogger });
    expect([readdirSync(join(dir, "blobs/sha256")), existsSync(join(dir, "layers"))]).to.deep.equal([[], true]);
    registry = createRegistry({ images, credentials: join(root, "none"), runDir: root });
    expect((await registry.pull(`${server.host}/cut:1`, "")).image.digest).to.equal(digest);
  });
});
