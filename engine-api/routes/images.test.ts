import { text } from "node:stream/consumers";
import { expect } from "chai";
import { imageRoutes, withTag } from "#engine-api/routes/images.ts";
import { fakeApi, fakeCall } from "#engine-api/testing/fake-api.ts";
import type { DockerEvent } from "#engine-api/translate/events.ts";
import { Image } from "#proto/gen/node.ts";

const image = Image.fromPartial({ digest: `sha256:${"a".repeat(64)}`, names: ["alpine:3"] });

const local = {
  inspectImage: async () => ({ digest: image.digest, config: "{}" }),
  listImages: async () => ({ images: [image] }),
  async *pullImage() {
    yield { digest: image.digest, receivedBytes: 0, image, isNew: true };
  },
  listTags: async () => ({ tags: ["3", "4"] }),
  pushImage: async () => ({ digest: image.digest, manifestBytes: 528 }),
  async *saveImages() {},
  tagImage: async () => ({}),
  removeImage: async () => ({ untagged: ["alpine:3"], deleted: [image.digest] }),
  disk: async () => ({ deletedImages: [image.digest], reclaimedBytes: 1 }),
  loadImage: async () => ({ loaded: [{ names: ["alpine:3"], digest: image.digest }] }),
};

/** Sends a request. Returns the streamed answer, and the events as "action id name". */
const send = async (method: string, path: string, query = "") => {
  const events: DockerEvent[] = [];
  const api = fakeApi({ local, events: { add: (event: DockerEvent) => events.push(event) } });
  const call = { params: { name: "alpine:3" }, query: new URLSearchParams(query), request: { headers: {} } };
  const route = imageRoutes.find((one) => one.method === method && one.path === path)!;
  const answer = await route.handle(fakeCall(call), api);
  const body = "stream" in answer ? await text(answer.stream) : "";
  return { body, events: events.map(({ status, id, Actor }) => `${status} ${id} ${Actor.Attributes.name}`) };
};

describe("POST /images/{name}/push", () => {
  it("reports the size of the manifest", async () => {
    const { body } = await send("POST", "/images/{name}/push");
    expect(body).to.contain(`3: digest: ${image.digest} size: 528`).and.contain('"Size":528');
  });
});

describe("the parameter `tag`", () => {
  const [one, other] = ["a", "b"].map((digit) => `sha256:${digit.repeat(64)}`);
  it("does not undo the digest in a name", () =>
    expect(withTag(`alpine:3@${one}`, "latest")).to.equal(`alpine@${one}`));
  it("can be another digest", () => expect(withTag(`alpine:3@${one}`, other!)).to.equal(`alpine@${other}`));
});

describe("GET /images/json", () => {
  it("counts the shared size on request", async () => {
    const { handle } = imageRoutes.find(({ path }) => path === "/images/json")!;
    const call = fakeCall({ query: new URLSearchParams("shared-size=1") });
    expect(await handle(call, fakeApi({ local }))).to.have.nested.property("body[0].SharedSize", 0);
  });
});

describe("POST /images/prune", () => {
  it("does not take a wrong value of `dangling` for false", async () => {
    const answer = send("POST", "/images/prune", 'filters={"dangling":["yes"]}');
    expect(await answer.catch(String)).to.contain("invalid filter 'dangling=yes'");
  });
});

describe("events of images", () => {
  const { digest } = image;
  const table: readonly [string, string, string, string[]][] = [
    ["POST", "/images/create", "fromImage=alpine&tag=3", ["pull alpine:3 alpine"]],
    ["POST", "/images/create", "fromImage=alpine", ["pull alpine:3 alpine", "pull alpine:4 alpine"]],
    ["POST", "/images/{name}/push", "", ["push alpine:3 alpine"]],
    ["POST", "/images/{name}/tag", "repo=mine&tag=1", [`tag ${digest} mine:1`]],
    ["POST", "/images/{name}/tag", "repo=mine:1&tag=2", [`tag ${digest} mine:2`]],
    ["GET", "/images/{name}/get", "", [`save ${digest} ${digest}`]],
    ["POST", "/images/load", "", [`load ${digest} ${digest}`]],
    ["DELETE", "/images/{name}", "", [`untag ${digest} alpine:3`, `delete ${digest} ${digest}`]],
    ["POST", "/images/prune", "", [`untag ${digest} alpine:3`, `delete ${digest} ${digest}`, "prune  undefined"]],
  ];
  for (const [method, path, query, expected] of table)
    it(`${path}: ${expected.map((event) => event.split(" ", 1)[0]).join(", ")}`, async () => {
      expect((await send(method, path, query)).events).to.deep.equal(expected);
    });
});
