import { expect } from "chai";
import { instructionsOf } from "#engine-api/translate/container/config.ts";
import { goFileMode, pathStat } from "#engine-api/translate/container/file-info.ts";
import { Image } from "#proto/gen/node.ts";
import { apiFilters } from "#specs/filters.ts";
import { filterImages, timeFilter } from "#specs/image-filters.ts";
import { imageDetails, imageHistory, imageSummary } from "./images.ts";
import { registryAuth } from "./registry-auth.ts";

const DAY = 86_400_000;
const NOW = Date.UTC(2026, 11, 17);

const image = Image.fromPartial({
  digest: "sha256:65e5c4a6",
  names: ["127.0.0.1:5000/bb:1", "127.0.0.1:5000/bb:2", "localhost/busybox:1"],
  pulledNames: ["127.0.0.1:5000/bb:1", "127.0.0.1:5000/bb:2"],
  indexDigests: ["sha256:d5aeeca9"],
  sizeBytes: 5_093_738,
  createdAt: NOW,
  labels: { a: "b" },
  layerSizes: [
    { digest: "sha256:1", sizeBytes: 30 },
    { digest: "sha256:2", sizeBytes: 4 },
  ],
});

describe("images in Docker's JSON", () => {
  it("summary", () =>
    expect(imageSummary(image, 44)).to.deep.include({
      Id: "sha256:65e5c4a6",
      RepoTags: image.names,
      RepoDigests: ["127.0.0.1:5000/bb@sha256:d5aeeca9"],
      Created: NOW / 1_000,
      Labels: { a: "b" },
    }));

  it("older clients get placeholders for an image without names", () => {
    const tags = [42, 43].map((version) => imageSummary(Image.fromPartial({}), version).RepoTags);
    expect(tags).to.deep.equal([["<none>:<none>"], []]);
  });

  it("details have all fields of the settings", () => {
    const { Config, Os } = imageDetails(image, { os: "linux", config: { Cmd: ["/bin/sh"] } });
    expect({ Os, Cmd: Config.Cmd, OnBuild: Config.OnBuild }).to.deep.equal({
      Os: "linux",
      Cmd: ["/bin/sh"],
      OnBuild: null,
    });
  });

  it("details have the volumes where docker-compose 1 reads them", () => {
    const Volumes = { "/data": {} };
    expect(imageDetails(image, { config: { Volumes } }).ContainerConfig.Volumes).to.deep.equal(Volumes);
  });

  it("history gives each layer to the step that has made it", () => {
    const history = [{ created_by: "ADD" }, { created_by: "ENV", empty_layer: true }, { created_by: "RUN" }];
    expect(imageHistory(image, { history }).map(({ Id, CreatedBy, Size }) => [Id, CreatedBy, Size])).to.deep.equal([
      ["sha256:65e5c4a6", "RUN", 4],
      ["<missing>", "ENV", 0],
      ["<missing>", "ADD", 30],
    ]);
    expect(imageHistory(image, { history: [{}] })[0]!.Size).to.equal(4);
    expect(imageHistory(image, {})).to.deep.equal([]);
  });

  describe("filters", () => {
    const old = Image.fromPartial({ digest: "sha256:0", createdAt: NOW - 2 * DAY });
    const found = (filters: Record<string, string[]>) =>
      filterImages([old, image], apiFilters(new Map(Object.entries(filters))), NOW, () => NOW - DAY).map(
        ({ digest }) => digest,
      );
    for (const [filters, expected] of [
      [{}, [image, old]],
      [{ dangling: ["true"] }, [old]],
      [{ dangling: ["0"] }, [image]],
      [{ label: ["a=b"] }, [image]],
      [{ label: ["a=c"] }, []],
      [{ label: ["a=b", "a=c"] }, []],
      [{ "label!": ["a"] }, [old]],
      [{ reference: ["localhost/*"] }, [image]],
      [{ reference: ["busybox"] }, []],
      [{ before: ["x"] }, [old]],
      [{ since: ["x"] }, [image]],
      [{ until: ["24h"] }, [old]],
    ] as const)
      it(JSON.stringify(filters), () =>
        expect(found(filters as never)).to.deep.equal(expected.map(({ digest }) => digest)),
      );

    it("values of one label are alternatives within a filter, and different labels are not", () => {
      const select = (...values) => filterImages([old, image], [{ key: "label", values }], NOW, () => 0);
      expect([select("a=c", "a=b"), select("a=b", "x=y")]).to.deep.equal([[image], []]);
    });

    it("reference leaves out other names", () => {
      const reference = ["127.0.0.1:5000/bb:2", "localhost/busybox"];
      const [only] = filterImages([image], [{ key: "reference", values: reference }], NOW, () => 0);
      expect(only!.names).to.deep.equal(["127.0.0.1:5000/bb:2", "localhost/busybox:1"]);
    });

    it("reference finds an image that was pulled by digest", () => {
      const pulled = Image.fromPartial({ repoDigests: ["web@sha256:1"] });
      expect(filterImages([pulled], [{ key: "reference", values: ["web"] }], NOW, () => 0)).to.have.lengthOf(1);
    });

    it("wrong values are refused", () => {
      for (const key of ["dangling", "until"])
        expect(() => found({ [key]: ["x"] })).to.throw(`invalid filter '${key}=x'`);
    });

    it("times", () => {
      expect(timeFilter("1h30m", NOW)).to.equal(NOW - 5_400_000);
      expect(timeFilter("1700000000", NOW)).to.equal(1_700_000_000_000);
      expect(timeFilter("2026-12-17T00:00:00Z", 0)).to.equal(NOW);
    });
  });
});

it("file modes are those of Go", () => {
  expect(goFileMode(0o100644)).to.equal(0o644);
  expect(goFileMode(0o040755)).to.equal(2 ** 31 + 0o755);
  expect(goFileMode(0o041777)).to.equal(2 ** 31 + 2 ** 20 + 0o777);
  expect(goFileMode(0o120777)).to.equal(2 ** 27 + 0o777);
  const info = {
    name: "f.txt",
    size: 5,
    mode: 0o100644,
    modifiedAt: Date.UTC(2026, 11, 17, 15, 36, 31),
    linkTarget: "",
  };
  expect(JSON.parse(Buffer.from(pathStat(info), "base64").toString())).to.deep.equal({
    ...{ name: "f.txt", size: 5, mode: 420, mtime: "2026-12-17T15:36:31.000Z", linkTarget: "" },
  });
});

it("registryAuth", () => {
  const header = Buffer.from(JSON.stringify({ username: "joe", password: "a:b" })).toString("base64url");
  const { auths } = JSON.parse(registryAuth(header, "reg.example:5000/team/web").toString());
  expect(auths).to.deep.equal({ "reg.example:5000": { auth: Buffer.from("joe:a:b").toString("base64") } });
  const capitals = Buffer.from(JSON.stringify({ Username: "joe", Password: "a:b" })).toString("base64url");
  expect(registryAuth(capitals, "web")).to.deep.equal(registryAuth(header, "web"));
  // What clients send without credentials.
  for (const none of [undefined, "", "e30=", "bnVsbA=="]) expect(registryAuth(none, "web")).to.have.length(0);
  expect(() => registryAuth("?", "web")).to.throw("X-Registry-Auth");
});

it("instructionsOf", () =>
  expect(
    instructionsOf({
      Env: ['A=b "c"'],
      Labels: { k: "v" },
      Cmd: ["x", "y"],
      Entrypoint: null,
      User: "",
      WorkingDir: "/w",
    }),
  ).to.deep.equal(['ENV A="b \\"c\\""', 'LABEL "k"="v"', 'CMD ["x","y"]', "WORKDIR /w"]));
