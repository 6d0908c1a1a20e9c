import { execFileSync, spawn } from "node:child_process";
import { mkdtempSync, readlinkSync, rmSync, symlinkSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { realClock } from "#base/node/system.ts";
import { createQueue } from "#base/queue.ts";
import { scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { createProber } from "#node-agent/api/streams/prober.ts";
import { MOST_BYTES, readInRoot } from "#node-agent/api/streams/probes/files.ts";
import type { TaskRunner } from "#node-agent/tasks/reconcile/task-runner.ts";
import { type Probe, ProbeKind, ProbeRequest, type ProbeResult } from "#proto/gen/control.ts";
import type { AgentFrame } from "#proto/gen/dispatcher.ts";

describe("the prober", () => {
  let tasksDir: string;
  beforeEach(() => {
    tasksDir = mkdtempSync(join(tmpdir(), "tswarm-prober-"));
  });
  afterEach(() => rmSync(tasksDir, { recursive: true, force: true }));

  /** Sends a probe from a task with this first process. */
  const probe = async (what: Partial<Probe>, pid: number): Promise<ProbeResult> => {
    const tasks = { get: () => ({ pid }) } as unknown as TaskRunner;
    const out = createQueue<AgentFrame>();
    const request = ProbeRequest.fromPartial({ probes: [{ taskId: "t1", ...what }] });
    await createProber({ tasks, clock: realClock }).serve(request, out, new AbortController().signal);
    out.end();
    for await (const { frame } of out) if (frame?.$case === "probe") return frame.value;
    throw new Error("there is no result");
  };

  it("reads only the beginning of a container's files, and no FIFO or file of the host", async () => {
    const path = join(tasksDir, "hosts");
    writeFileSync(path, "10.9.9.9 db\n", { mode: 0o600 });
    // Node can't read this as a text.
    truncateSync(path, 600 << 20);
    expect((await readInRoot(tasksDir, "/hosts", undefined)).text).to.have.lengthOf(MOST_BYTES);
    const user = { uid: 1_000, gid: 1_000, groups: [], readsAll: false };
    expect(await readInRoot(tasksDir, "/hosts", user)).to.include({ state: "unreadable", text: "" });
    execFileSync("mkfifo", [join(tasksDir, "fifo")]);
    expect((await readInRoot(tasksDir, "/fifo", undefined)).state).to.equal("special");
    symlinkSync(path, join(tasksDir, "link"));
    expect((await readInRoot(tasksDir, "/link", undefined)).state).to.equal("missing");
  });

  it("does not wait for a container with many rules of nftables", async () => {
    const netns = scratchNetns();
    const rules = join(tasksDir, "rules");
    writeFileSync(rules, `table ip filter {\n chain in {\n ${"tcp dport 80 drop\n".repeat(20_000)} }\n }\n`);
    netns.exec("nft", "-f", rules);
    const container = spawn("ip", ["netns", "exec", netns.name, "sleep", "60"]);
    while (readlinkSync(`/proc/${container.pid}/ns/net`) === readlinkSync("/proc/self/ns/net"))
      await new Promise((resolve) => setTimeout(resolve, 10));
    let turns = 0;
    const counting = setInterval(() => turns++, 1);
    const result = await probe({ kind: ProbeKind.PROBE_FIREWALL }, container.pid!);
    clearInterval(counting);
    container.kill();
    netns.remove();
    expect(result.rules[0]).to.equal("chain in of table ip filter: tcp dport 80 drop");
    expect(turns).to.be.above(5);
  });
});
