import { execFileSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { createThread } from "#base/node/thread.ts";
import type { SampleFunctions } from "#base/testing/sample-worker.ts";

const MODULE = import.meta.resolve("#base/testing/sample-worker.ts");

describe("a thread for calls", () => {
  const thread = createThread<SampleFunctions>(MODULE, "samples");
  const [echo, threadId] = [thread.bind("echo"), thread.bind("threadId")];
  const errorOf = (name: "refuse" | "exit"): Promise<unknown> =>
    thread
      .bind(name)()
      .catch((error) => error);
  afterEach(thread.end);

  it("gives each of several calls its own answer", async () => {
    expect(await Promise.all([echo("slow", 50), echo("fast", 0)])).to.deep.equal(["slow", "fast"]);
  });

  it("keeps the code and the issues of errors", async () => {
    const error = await errorOf("refuse");
    expect(error).to.be.instanceOf(TswarmError).and.include({ code: "invalid" });
    expect(error).to.have.nested.property("issues[0].field", "size");
  });

  it("rejects all calls when it fails, and starts again", async () => {
    const errors = await Promise.all([echo("lost", 60_000).catch((error) => error), errorOf("exit")]);
    for (const error of errors) expect(error).to.include({ message: "the thread for samples has failed: exit code 3" });
    expect(await echo("again", 0)).to.equal("again");
  });

  it("ends when it is idle", async () => {
    const threads = () => readdirSync("/proc/self/task");
    const before = new Set(threads());
    const first = await threadId();
    const started = threads().filter((id) => !before.has(id));
    while (started.every((id) => threads().includes(id))) await sleep(100);
    expect(await threadId()).to.not.equal(first);
  });

  it("keeps a process alive until its calls are answered", () => {
    const program = `import("#base/node/thread.ts").then(async ({ createThread }) => {
      const echo = createThread(${JSON.stringify(MODULE)}, "samples").bind("echo");
      console.log(await echo("one", 0), await echo("two", 50));
    })`;
    const output = execFileSync(process.execPath, ["-e", program], { cwd: import.meta.dirname, encoding: "utf8" });
    expect(output).to.equal("one two\n");
  });
});
