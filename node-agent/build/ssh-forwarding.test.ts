import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { expect } from "chai";
import { SshData } from "#proto/gen/node.ts";
import { forwardSsh } from "./ssh-forwarding.ts";

describe("SSH agents in builds", () => {
  it("are sockets whose requests the client answers", async () => {
    const dir = mkdtempSync("/tmp/tswarm-ssh-");
    const requests: SshData[] = [];
    const ssh = forwardSsh((request) => {
      requests.push(request);
      const { connection, agent, data, end } = request;
      const answer = end ? { end } : { data: Buffer.from(`${agent} has signed ${data}`) };
      ssh.receive(SshData.fromPartial({ connection, ...answer }));
    });
    const sockets = ["default", "github"].map((id) => [id, `${dir}/${id}`]);
    const listening = new DisposableStack();
    try {
      for (const [id, path] of sockets) listening.use(await ssh.listen(id, path));
      const answers = sockets.map(([, path]) => text(connect({ path: path!, allowHalfOpen: true }).end("it")));
      expect(await Promise.all(answers)).to.deep.equal(["default has signed it", "github has signed it"]);
      expect(new Set(requests.map(({ connection }) => connection)).size).to.equal(2);
      // At the end of the step, open connections end too.
      const open = connect(sockets[0]![1]!).resume();
      await once(open, "connect");
      await new Promise((resolve) => setTimeout(resolve, 10));
      listening.dispose();
      await once(open, "close");
    } finally {
      listening.dispose();
      rmSync(dir, { recursive: true });
    }
  });

  it("lose their connection if they send much more than is read", async () => {
    const dir = mkdtempSync("/tmp/tswarm-ssh-");
    const ended = Promise.withResolvers<void>();
    const ssh = forwardSsh(({ connection, end }) => {
      if (end) ended.resolve();
      else ssh.receive(SshData.fromPartial({ connection, data: Buffer.alloc(16 << 20) }));
    });
    using _ = await ssh.listen("default", `${dir}/ssh-0`);
    const socket = connect(`${dir}/ssh-0`).on("error", () => {});
    socket.write("keys?");
    await ended.promise;
    socket.destroy();
    rmSync(dir, { recursive: true });
  });
});
