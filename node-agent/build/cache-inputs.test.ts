// Each kind of input has a pair of builds that differ only in it. test-cluster/simulators/builds has random ones.
import { execFileSync } from "node:child_process";
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { describeWithCrun } from "#node-agent/containers/runtime/testing/with-crun.ts";
import { BASE, openLocalBuilder, withoutInput } from "./testing/local-builder.ts";

const run = (command) => `RUN ${command} >/tmp/out`;
const lines = (...texts) => texts.map((text) => ({ text }));
const options = (text, ...starts) => starts.map((start) => ({ text, start }));
const files = (text, script) => [{ text }, { text, script }];

/** By the name that the input has in keys. `cwd` has no pair, because it can't change without `parent`. */
const PAIRS = [
  ["base", lines("FROM scratch\nWORKDIR /tmp", "WORKDIR /tmp")],
  ["parent", lines(`COPY a /a\n${run("cat /a")}`, `COPY b /a\n${run("cat /a")}`)],
  ["args", lines(run("echo 1"), run("echo 2"))],
  ["env", options(`ARG A\n${run("echo $A")}`, { args: { A: "1" } }, { args: { A: "2" } })],
  ["user", lines(run("id"), `USER web\n${run("id")}`)],
  ["mounts", files(`RUN --mount=source=a,target=/m cat /m >/out`, "echo 3 >a")],
  ["mounted", files(`RUN --mount=source=d,target=/m ls /m >/out`, "touch d/new")],
  ["network", options(run("grep CapBnd /proc/self/status"), {}, { network: "host" })],
  ["hosts", options(run("grep db /etc/hosts"), { hosts: ["db:192.0.2.7"] }, { hosts: ["db:host-gateway"] })],
  ["ulimits", options(run("ulimit -n"), {}, { ulimits: [{ name: "nofile", soft: 70, hard: 70 }] })],
  ["shmSizeBytes", options(run("stat -fc %b /dev/shm"), {}, { shmSizeBytes: 1 << 20 })],
  ["workdir", lines("WORKDIR /a", "WORKDIR /b")],
  ["target", lines("COPY a /a", "COPY a /b")],
  ["chown", lines("COPY a /a", "COPY --chown=7 a /a")],
  ["chmod", lines("COPY a /a", "COPY --chmod=7 a /a")],
  ["unpacks", lines("COPY a.tar /t/", "ADD a.tar /t/")],
  ["content", lines("COPY <<E /a\n1\nE", "COPY <<E /a\n2\nE")],
  ["selection", lines(`COPY --from=${BASE} /etc/passwd /a`, `COPY --from=${BASE} /etc/group /a`)],
  ["layers", files(`FROM scratch\nCOPY a /\nFROM ${BASE}\nCOPY --from=0 /a /`, "echo 3 >a")],
  ...[
    "echo 3 >d/a; touch -r b d/a",
    "chmod 600 d/a",
    "mv d/a d/c",
    "ln -sfn b d/link",
    "ln -f d/a d/same",
    "mkdir d/e",
  ].map((script) => ["sources", files("COPY d /d", script)]),
];

describeWithCrun("the inputs of build steps", import.meta.filename, () => {
  let [builder, mutant] = [undefined, ""];
  before(async () => {
    builder = await openLocalBuilder(undefined, (cache) => ({
      ...cache,
      use: (...args) => withoutInput(mutant)(cache).use(...args),
    }));
  });
  after(() => builder.remove());

  /** Returns the files of the second build with the cache, and without it. */
  const buildBoth = async (pair) => {
    const folder = mkdtempSync(join(builder.dir, "context-"));
    const sh = (script) => execFileSync("sh", ["-ec", script], { cwd: folder });
    sh("mkdir d; echo 1 | tee a d/a >d/same; echo 2 >b; touch -r b d/a; ln -s a d/link; tar cf a.tar a");
    await builder.cache.prune();
    const build = async ({ text, start }, noCache) => {
      const { digest } = await builder.build(text.startsWith("FROM") ? text : `FROM ${BASE}\n${text}`, {
        ...start,
        folder,
        noCache,
      });
      return builder.filesOf(digest);
    };
    await build(pair[0]);
    sh(pair[1].script ?? "");
    return [await build(pair[1]), await build(pair[1], true)];
  };

  for (const [input, pair] of PAIRS)
    it(`have ${input}, and a key without it is noticed ${pair[1].script ?? ""}`, async function () {
      this.timeout(120_000);
      mutant = "";
      const [cached, fresh] = await buildBoth(pair);
      expect(cached).to.deep.equal(fresh);
      mutant = input;
      expect((await buildBoth(pair))[0]).not.to.deep.equal(fresh);
    });
});
