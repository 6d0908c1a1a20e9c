import { execFileSync, spawnSync } from "node:child_process";
import { hash } from "node:crypto";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { basename, join } from "node:path";
import { expect } from "chai";
import { describeWithCrun, findCgroups } from "#node-agent/containers/runtime/testing/with-crun.ts";
import { tar } from "#node-agent/storage/images/testing/testdata-archives.ts";
import { CACHE_LIMITS } from "./cache.ts";
import { BASE, openLocalBuilder } from "./testing/local-builder.ts";

describeWithCrun("builds", import.meta.filename, function () {
  this.timeout(120_000);
  let [builder, folder] = [undefined, ""];
  before(async () => {
    builder = await openLocalBuilder();
  });
  beforeEach(() => {
    folder = mkdtempSync(join(builder.dir, "context-"));
  });
  afterEach(() => expect(builder.warnings.splice(0)).to.deep.equal([]));
  after(() => builder.remove());

  const sh = (script) => execFileSync("sh", ["-ec", script], { cwd: folder, encoding: "utf8" });
  const build = (text, options = {}, on = builder) =>
    on.build(text.startsWith("FROM") ? text : `FROM ${BASE}\n${text}`, { folder, ...options });
  const refusal = (...args) =>
    build(...args).then(
      () => "it was built",
      (error) => error.message,
    );
  /** The files that differ from those of the base. */
  const added = async (...args) => {
    const [base, files] = [await builder.filesOf(BASE), await builder.filesOf((await build(...args)).digest)];
    return Object.fromEntries(
      Object.entries(files).filter(([name, file]) => file !== base[name] && !/^\/(dev|proc|sys)$/.test(name)),
    );
  };
  const names = async (...args) => Object.keys(await added(...args));
  const secrets = { token: Buffer.from("open sesame") };

  it("leave out what --exclude names", async () => {
    sh("mkdir -p api/sub; touch api/.env api/a api/sub/.env .env.local b");
    expect(await names("COPY --exclude=.env api/ /app/")).to.deep.equal([
      "/app",
      "/app/a",
      "/app/sub",
      "/app/sub/.env",
    ]);
    expect(await names("COPY --exclude=**/.env* --exclude=api * /app/")).to.deep.equal(["/app", "/app/b"]);
  });

  it("keep the folders of --parents", async () => {
    sh("mkdir -p p/a/src p/b p/c; touch p/a/package.json p/a/src/x p/b/package.json p/c/x");
    const found = ["/w", "/w/a", "/w/a/package.json", "/w/b", "/w/b/package.json"];
    expect(await names("COPY --parents p/./*/package.json /w/")).to.deep.equal(found);
    expect(await names("COPY --parents **/src /w/")).to.deep.equal([
      "/w",
      "/w/p",
      "/w/p/a",
      "/w/p/a/src",
      "/w/p/a/src/x",
    ]);
    expect(await refusal("COPY --parents p/d /w/")).to.contain('"/p/d"');
  });

  it("keep what a step writes below a volume, and nothing of its mounts", async () => {
    const mounts =
      "--mount=target=/src,rw --mount=type=secret,id=token --mount=type=cache,target=/a/b --mount=type=tmpfs,target=/t";
    const text = `VOLUME /v\nRUN ${mounts} for d in /src /a/b /t; do cp /run/secrets/token $d; done; mkdir /v; wc -c </src/token >/v/n`;
    expect(await added(text, { secrets })).to.deep.equal({ "/v": "755 0:0 folder", "/v/n": '644 0:0 "11\\n"' });
    expect(readdirSync(folder)).to.deep.equal([]);
  });

  it("write neither secrets nor arguments to the disk", async () => {
    let onDisk = { stdout: "no search" };
    const search = () =>
      spawnSync("grep", ["-rlD", "skip", "--exclude-dir=merged", "hidden value", "build", "images"], {
        cwd: builder.dir,
      });
    const text =
      'ARG A\nRUN --mount=type=secret,id=s --mount=type=secret,id=s,env=S test "$S" = "$A" && echo same && sleep 1';
    const options = {
      secrets: { s: Buffer.from("hidden value") },
      args: { A: "hidden value" },
      onOutput: () => (onDisk = search()),
    };
    expect((await build(text, options)).output).to.equal("same\n");
    expect([`${onDisk.stdout}`, `${search().stdout}`]).to.deep.equal(["", ""]);
  });

  it("refuse a required secret that is missing or empty", async () => {
    const text = "RUN --mount=type=secret,id=s,required true";
    expect(await refusal(text)).to.contain("secret s: not found, or empty. Add --secret id=s");
    expect(await refusal(text, { secrets: { s: Buffer.alloc(0) }, service: "web" })).to.contain("`build.secrets`");
  });

  it("name the line that has failed, except for the classic builder", async () => {
    expect(await refusal("\nRUN <<E\nexit 3\nE")).to.match(/code: 3\nDockerfile, line 3: RUN <<E$/);
    expect(await refusal("COPY none /")).to.match(/\nDockerfile, line 2: COPY none \/$/);
    expect(await refusal("COPY --from=biuld / /")).to.match(/\nDockerfile, line 2: COPY --from=biuld/);
    expect(await refusal("RUN exit 3", { isClassic: true })).to.match(/code: 3$/);
  });

  it("follow links only inside the context and the image", async () => {
    const outside = join(builder.dir, "outside");
    mkdirSync(outside);
    writeFileSync(join(outside, "key"), "private");
    sh(`ln -s ${outside} link; ln -s ../outside up; echo own >own`);
    for (const path of ["link/key", "up/key", "../outside/key"])
      for (const text of [
        `COPY ${path} /`,
        `RUN --mount=source=${path},target=/m true`,
        `COPY . /\nFROM ${BASE}\nCOPY --from=0 ${path} /`,
      ])
        expect(await refusal(text), text).to.contain("file not found");
    const entries = [
      { name: "l", type: "symlink", linkname: outside },
      { name: "l/a", content: "" },
      { name: "../outside/b", content: "" },
    ];
    writeFileSync(join(folder, "a.tar"), await tar(entries));
    const text =
      "COPY . /\nCOPY own /link/\nADD a.tar /\nRUN --mount=type=cache,id=../../outside/c,target=/link/c touch /link/c/d";
    expect(await names(text)).to.include.members([`${outside}/own`, `${outside}/a`, "/outside/b"]);
    expect(await names("COPY . /t", { archive: [await tar(entries)] })).to.include(`/t${outside}/a`);
    expect(
      await refusal("", { archive: [await tar([{ name: "k", type: "link", linkname: `${outside}/key` }])] }),
    ).to.contain("hard link");
    expect(readdirSync(outside)).to.deep.equal(["key"]);
  });

  it("copy into a link to a folder, and refuse an unknown owner", async () => {
    sh("mkdir -p root/bin; touch root/bin/new");
    expect(await names("COPY root /")).to.deep.equal(["/usr/bin/new"]);
    expect(await refusal("COPY --chown=nobody root /")).to.contain("nobody");
  });

  it("apply the .dockerignore of an archive", async () => {
    const files = {
      Dockerfile: "FROM scratch\nCOPY . /",
      ".dockerignore": "d\n!d/keep\n*ocker*",
      "d/keep": "",
      "d/other": "",
    };
    const archive = [await tar(Object.entries(files).map(([name, content]) => ({ name, content })))];
    const filesOf = async (options) =>
      Object.keys(await builder.filesOf((await builder.build("", { archive, ...options })).digest));
    expect(await filesOf({})).to.deep.equal(["/d", "/d/keep"]);
    // That client has applied the rules.
    expect(await filesOf({ isClassic: true })).to.deep.equal(["/d", "/d/keep", "/d/other"]);
  });

  it("take patterns with many wildcards in linear time", async () => {
    sh(`touch ${"a".repeat(200)}`);
    expect(await names(`COPY --exclude=${"*a".repeat(15)}b . ${"*a".repeat(15)}b /`)).to.have.length(1);
  });

  it("only get the files that they read, and that have changed", async () => {
    sh("mkdir d; echo 1234 >d/a; echo 123 >d/b; echo 12 >d/excluded; echo 1 >unused");
    const sentBytes = async () => (await build("COPY --exclude=excluded d /d")).sentBytes;
    expect([await sentBytes(), await sentBytes()]).to.deep.equal([9, 0]);
    sh("sleep 0.02; echo 321 >d/b");
    expect([await sentBytes(), await sentBytes()]).to.deep.equal([4, 0]);
  });

  it("read named contexts", async () => {
    sh("mkdir other; echo 1 >other/a");
    const options = {
      contexts: { more: "local:o", "a/b": `docker-image://${BASE}` },
      folders: { o: join(folder, "other") },
    };
    const text = "FROM more AS s\nFROM a/b\nCOPY --from=s a /b\nRUN --mount=from=more,target=/m cp /m/a /c";
    expect(await names(text, options)).to.deep.equal(["/b", "/c"]);
  });

  it("download URLs each time, unless they have a checksum", async () => {
    let [body, requests] = [await tar([{ name: "inner", content: "" }]), 0];
    const server = createServer((request, response) =>
      response.writeHead(request.url === "/none" ? 404 : 200, { requests: ++requests }).end(body),
    );
    await once(server.listen(0, "127.0.0.1"), "listening");
    const url = `http://127.0.0.1:${server.address().port}`;
    try {
      expect(await names(`ADD --unpack=true ${url}/a /d/`)).to.deep.equal(["/d", "/d/inner"]);
      for (body of ["1", "2"])
        expect(await added(`ADD ${url}/a%20b?c /`)).to.deep.equal({ "/a b": `600 0:0 "${body}"` });
      const checked = (text) => `ADD --checksum=sha256:${hash("sha256", text)} ${url}/a /`;
      await build(checked("2"));
      await build(checked("2"));
      expect(requests).to.equal(4);
      expect(await refusal(checked("3"))).to.contain("digest mismatch");
      expect(await refusal(`ADD ${url}/none /`)).to.contain("answered 404");
    } finally {
      server.close();
    }
  });

  it("run independent stages side by side, and equal steps once", async () => {
    const meet = (own, other) =>
      `FROM ${BASE}\nRUN echo once\nRUN --mount=type=cache,id=meet,target=/c touch /c/${own} /a; until [ -e /c/${other} ]; do sleep 0.1; done`;
    const text = `${meet(1, 2)}\n${meet(2, 1)}\nFROM scratch\nCOPY --from=0 /a /\nCOPY --from=1 /a /`;
    expect((await build(text)).output.match(/once/g)).to.have.length(1);
  });

  it("share cache mounts as their option says, and begin anew with --no-cache", async () => {
    const step = (sharing, n) =>
      build(
        `RUN --mount=type=cache,id=${sharing},sharing=${sharing},target=/c ls /c; touch /c/busy; sleep 0.5; mv /c/busy /c/done # ${n}`,
      );
    const outputs = async (sharing) =>
      (await Promise.all([step(sharing, 1), step(sharing, 2)])).map(({ output }) => output);
    expect(await outputs("locked")).to.have.members(["", "done\n"]);
    expect((await outputs("private")).join()).not.to.contain("busy");
    const list = `RUN --mount=type=cache,id=locked,target=/c --mount=type=cache,from=${BASE},source=/home,target=/d ls /c /d; touch /c/new`;
    expect((await build(`${list}\n${list}`, { noCache: true })).output.match(/done|new|web/g)).to.deep.equal([
      "web",
      "new",
      "web",
    ]);
  });

  it("keep their cache mounts while another build replaces them", async () => {
    const mount = (target) => `RUN --mount=type=cache,target=${target}`;
    const fill = (name) =>
      build(`${mount("/store")} touch /store/${name}; sleep 0.3\n${mount("/store/")} ls /store`, { noCache: true });
    expect((await Promise.all(["a", "b"].map(fill))).map(({ output }) => output)).to.deep.equal(["a\n", "b\n"]);
  });

  it("give a cache mount the owner of its source", () =>
    build(`USER web\nRUN --mount=type=cache,target=/c,from=${BASE},source=/home/web touch /c/x`).then(({ ran }) =>
      expect(ran).to.have.length(2),
    ));

  it("mount files with their present times", async () => {
    for (const time of ["1000", "2000"]) {
      sh(`touch -d @${time} a`);
      expect((await build(`RUN --mount=source=a,target=/a stat -c %Y /a # ${time}`)).output).to.equal(`${time}\n`);
    }
  });

  it("take proxies and the time of the image from their arguments", async () => {
    const args = { HTTP_PROXY: "p", no_proxy: "", SOURCE_DATE_EPOCH: "60" };
    const { output, digest } = await build("RUN env | grep -i proxy | sort", { args });
    expect(output).to.equal("HTTP_PROXY=p\nhttp_proxy=p\n");
    expect(builder.configurationOf(digest).created).to.equal("1970-01-01T00:01:00.000Z");
  });

  it("close a new folder with --chmod, but not to the readers of its files", async () => {
    const modes = Object.values(await added("COPY --chmod=700 . /a\nCOPY --chmod=644 . /b"));
    expect(modes).to.deep.equal(["700 0:0 folder", "755 0:0 folder"]);
  });

  it("run all later steps again after one that has changed no file", async () => {
    const ran = async (A) => (await build("ARG A\nRUN true\nENV A=same\nRUN echo later", { args: { A } })).output;
    expect([await ran("1"), await ran("2"), await ran("2")]).to.deep.equal(["later\n", "later\n", ""]);
  });

  it("keep the results of --no-cache, and those of a service only for it", async () => {
    const digestOf = async (options) => (await build("RUN echo renewed", options)).digest;
    const [former, renewed] = [await digestOf(), await digestOf({ noCache: true })];
    const own = await digestOf({ noCache: true, service: "a" });
    expect(new Set([former, renewed, own]).size).to.equal(3);
    expect([await digestOf({ service: "b" }), await digestOf({ service: "a" })]).to.deep.equal([renewed, own]);
  });

  it("squash their steps into one layer with the same files", async () => {
    const text =
      "RUN rm -r /home /etc/group; mkdir -p /home /a/b; echo 1 >/a/f; ln /a/f /a/g\nRUN rm -r /a/b; chmod 700 /root";
    const [{ digest }, plain] = [await build(text, { squash: true }), await build(text)];
    expect(builder.configurationOf(digest).rootfs.diff_ids).to.have.length(2);
    expect(await builder.filesOf(digest)).to.deep.equal(await builder.filesOf(plain.digest));
  });

  const expectNoRemains = (on) => {
    expect(readFileSync("/proc/self/mountinfo", "utf8")).not.to.contain(`${on.dir}/build`);
    expect(findCgroups(`*/${basename(on.dir)}/*`)).to.equal("");
    for (const name of ["build/steps", "images/tmp"]) expect(readdirSync(join(on.dir, name))).to.deep.equal([]);
  };

  it("leave nothing when they are cancelled, or when another stage fails", async () => {
    const [cancel, slow] = [new AbortController(), "RUN --mount=target=/m echo begun; sleep 54323"];
    expect(await refusal(slow, { signal: cancel.signal, onOutput: () => cancel.abort() })).to.contain("cancelled");
    expectNoRemains(builder);
    expect(await refusal(`${slow}\nFROM ${BASE}\nRUN sleep 0.5; exit 3\nCOPY --from=0 / /`)).to.contain(
      "non-zero code: 3",
    );
    expectNoRemains(builder);
    expect(spawnSync("pgrep", ["-fx", "sleep 54323"]).status).to.equal(1);
  });

  it("keep their cache after a restart, and leave images whole when it is pruned", async () => {
    const first = await openLocalBuilder();
    const text = `RUN echo 1 >/a; echo 2 >/b\nFROM ${BASE}\nCOPY --from=0 /a /`;
    const { digest } = await build(text, {}, first);
    await first.cache.free(0);
    const second = await openLocalBuilder(first.dir);
    try {
      expect(await build(text, {}, second)).to.deep.include({ digest, ran: [] });
      expect(await second.cache.prune()).to.be.above(0);
      expect(readdirSync(join(first.dir, "images/layers"))).to.have.length(2);
      expect((await second.filesOf(digest))["/a"]).to.contain("1");
      expect(existsSync(join(first.dir, "images/held.json"))).to.equal(false);
    } finally {
      await second.remove();
    }
  });

  it("limit their cache, and name a full disk", async () => {
    const dir = mkdtempSync("/var/tmp/tswarm-build-");
    // overlayfs needs extended attributes, which tmpfs has only in new kernels.
    sh(`truncate -s 100M disk; mkfs.ext4 -q disk; mount -o loop disk ${dir}`);
    try {
      const small = await openLocalBuilder(mkdtempSync(join(dir, "tswarm-build-")));
      const write = (megabytes, n) =>
        `RUN dd if=/dev/zero of=/f bs=1M count=${megabytes}; touch /${n}\nFROM scratch\nCOPY --from=0 /${n} /`;
      for (let n = 1; n <= 6; n++) await build(write(3, n), {}, small);
      await small.cache.free(0);
      expect(await small.cache.bytes()).to.be.within(6 << 20, CACHE_LIMITS.shareOfDisk * (100 << 20));
      expect((await build(write(3, 6), {}, small)).ran).to.deep.equal([]);
      expect(await refusal(write(45, 7), {}, small)).to.contain("the disk is full");
      expectNoRemains(small);
      await build(write(3, 8), {}, small);
      await small.remove();
    } finally {
      sh(`umount --lazy ${dir}; rmdir ${dir}`);
    }
  });
});
