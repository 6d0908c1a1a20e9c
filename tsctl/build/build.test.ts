import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import type { BuildImageRequest, BuildImageResponse, BuildStart } from "#proto/gen/node.ts";
import type { NodeLocal } from "#tsctl/cli.ts";
import { FakeCluster, type FakeOptions, tsctl } from "#tsctl/testing/fake-cluster.ts";

describe("flags of tsctl build", () => {
  let dir: string;
  let receivedBytes: number;
  beforeEach(() => {
    receivedBytes = 0;
    dir = mkdtempSync("/tmp/tswarm-build-");
    writeFileSync(join(dir, "Dockerfile"), "FROM scratch\n");
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  const build = async (line: string[], options: FakeOptions & { readonly fails?: boolean } = {}) => {
    let start: BuildStart | undefined;
    const local = {
      buildImage: async function* (requests: AsyncIterable<BuildImageRequest>): AsyncGenerator<BuildImageResponse> {
        for await (const { input } of requests) {
          if (input?.$case === "start") start = input.value;
          if (input?.$case === "data") receivedBytes += input.value.length;
          if (input?.$case === "dataEnd" || start.contextKey) break;
        }
        if (options.fails) throw new TswarmError("invalid", "step 1 failed");
        yield { output: { $case: "image", value: "sha256:1" } };
      },
      pushImage: async () => ({ digest: "sha256:1" }),
    } as unknown as Partial<NodeLocal>;
    const files = { [`${dir}/Dockerfile`]: "FROM scratch\n" };
    const ran = await tsctl(new FakeCluster(), ["build", ...line, ...(line.includes("-") ? [] : [dir])], {
      ...options,
      files,
      local,
    });
    return { ...ran, start };
  };

  it("--memory and --shm-size are sizes", async () => {
    const { start } = await build(["-m", "64m", "--shm-size", "1g"]);
    expect(start).to.include({ memoryBytes: 64 << 20, shmSizeBytes: 1 << 30 });
    const { err } = await build(["--memory", "much", "--shm-size", "more", "--label", "=x"]);
    expect(err).to.contain("3 problems").and.contain("--label").and.contain("--memory").and.contain("--shm-size");
  });

  it("--ulimit and --squash reach the builder", async () => {
    const { start } = await build(["--ulimit", "nofile=70:80", "--squash"]);
    expect(start).to.deep.include({ ulimits: [{ name: "nofile", soft: 70, hard: 80 }], squash: true });
    expect((await build(["--ulimit", "nofile"])).err).to.contain('--ulimit: "nofile" is not a limit');
  });

  it("- reads a Dockerfile or an archive from standard input", async () => {
    const { start } = await build(["--progress", "plain", "--network", "default", "-"], { input: "FROM a\n" });
    expect(start).to.include({ dockerfileText: "FROM a\n", network: "" });
    const tar = `${"\0".repeat(257)}ustar`;
    expect((await build(["-f", "Own", "-"], { input: tar })).start).to.include({
      dockerfileText: "",
      dockerfile: "Own",
    });
  });

  it("- sends an archive while it reads it, also with xz", async () => {
    const seen: number[] = [];
    async function* input() {
      for (let i = 0; i < 3; i++) {
        seen.push(receivedBytes);
        yield Buffer.concat([Buffer.from("fd377a585a00", "hex")], 200_000);
      }
    }
    await build(["-"], { input: input() });
    expect(seen).to.deep.equal([0, 200_000, 400_000]);
  });

  it("--build-context names a folder or an image", async () => {
    const { start } = await build(["--build-context", `a=${dir}`, "--build-context", "b=docker-image://c"]);
    expect(start.contexts).to.deep.equal({ a: "local:named-a", b: "docker-image://c" });
    expect((await build(["--build-context", "a"])).err).to.contain("Write a=FOLDER");
  });

  it("--push pushes each name, and needs one", async () => {
    expect((await build(["--push", "-t", "r.example/a", "-t", "r.example/b"])).out).to.match(
      /Pushed r.example\/a\nPushed r.example\/b\n$/,
    );
    expect((await build(["--push"])).err).to.contain("--push: the image has no name");
  });

  it("--iidfile gets the digest, and no older one remains after a failure", async () => {
    const saved = new Map<string, Uint8Array>([["id", Buffer.from("sha256:0")]]);
    await build(["--iidfile", "id"], { saved });
    expect(Buffer.from(saved.get("id")!).toString()).to.equal("sha256:1");
    await build(["--iidfile", "id"], { saved, fails: true });
    expect(saved.size).to.equal(0);
  });

  it("--ssh needs an agent, and no file with a key", async () => {
    expect((await build(["--ssh", "default"])).err).to.contain("--ssh: no SSH agent is running");
    const { err } = await build(["--ssh", `github=${dir}/Dockerfile`]);
    expect(err).to.contain("is not the socket of an SSH agent").and.contain("ssh-add FILE");
  });
});
