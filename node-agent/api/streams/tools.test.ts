// Serves a process with a network namespace of its own in place of a container.
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { expect } from "chai";
import { messageBytes } from "#base/message-bytes.ts";
import { createQueue } from "#base/queue.ts";
import { serveCapture } from "#node-agent/api/streams/capture/serve-capture.ts";
import { prepareDebug } from "#node-agent/api/streams/debug.ts";
import { serveTunnel } from "#node-agent/api/streams/tunnel.ts";
import { CaptureStart } from "#proto/gen/tools.ts";
import { Task } from "#proto/gen/types.ts";

describe("tools in the namespace of a process", () => {
  const task = Task.fromPartial({ id: "t", name: "web.1" });
  let child: ReturnType<typeof spawn>;
  const ended = new AbortController().signal;
  const tasks = { get: () => ({ task, pid: child.pid, ended }), holders: () => [task], watch: () => () => {} };
  const inside = (script: string) => execFileSync("nsenter", ["-n", "-t", String(child.pid), "sh", "-c", script]);

  before(async () => {
    child = spawn("unshare", ["-n", "sh", "-c", "ip link set lo up; echo; exec cat"]);
    await once(child.stdout, "data");
  });
  after(() => child.kill());

  /** Nothing is read while the script runs. */
  const capture = async (start: Partial<CaptureStart>, script: string) => {
    const [out, input] = [createQueue(messageBytes), createQueue()];
    serveCapture({ targetId: "t", start: CaptureStart.fromPartial(start) }, { tasks }, out, input).then(
      out.end,
      out.fail,
    );
    const batches = [];
    for await (const { frame } of out) {
      const { $case, value } = frame.value.output;
      if ($case === "packets") batches.push(value);
      if ($case !== "started") continue;
      inside(script);
      input.end();
    }
    return {
      packets: batches.flatMap((batch) => batch.packets),
      dropped: batches.reduce((sum, batch) => sum + batch.dropped, 0),
    };
  };

  it("captures each matching packet once, cut but with its length", async () => {
    const { packets } = await capture({ filter: "icmp[0] = 8", snapLength: 40 }, "ping -c 1 -s 100 127.0.0.1");
    expect(packets.map(({ length, data }) => [length, data.length, data[34]])).to.deep.equal([[142, 40, 8]]);
  });

  it("counts every packet that it drops", async () => {
    const { packets, dropped } = await capture(
      { filter: "icmp", snapLength: 65_535 },
      "ping -qf -c 200 -s 60000 127.0.0.1",
    );
    expect(dropped).to.be.above(0);
    expect(packets.length + dropped).to.equal(400);
  });

  it("takes no filter for an option of tcpdump", async () => {
    const error = await capture({ filter: "--version", snapLength: 40 }, "").catch((thrown) => thrown);
    expect(error.code).to.equal("invalid");
  });

  it("tells the client of a tunnel that nothing listens", async () => {
    const [out, input] = [createQueue(), createQueue()];
    const served = serveTunnel({ taskId: "t" }, { tasks }, out, input);
    input.push({ frame: { $case: "tunnel", value: { connection: 1, event: { $case: "open", value: 81 } } } });
    const frames = out[Symbol.asyncIterator]();
    await frames.next();
    const { event } = (await frames.next()).value.frame.value.output.value;
    expect(event).to.deep.equal({ $case: "reset", value: "nothing listens on TCP port 81" });
    input.end();
    await served;
  });

  it("finds the pid of a debug target that shares its PID namespace", async () => {
    expect((await prepareDebug({ taskId: "t", needsImage: false }, { tasks })).pid).to.equal(child.pid);
  });
});
