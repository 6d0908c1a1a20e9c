import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { expect } from "chai";
import { SshData } from "#proto/gen/node.ts";
import { forwardSsh } from "./ssh-forwarding.ts";

describe("SSH agents in builds", () => {
  it("are sockets for buildah, whose requests the client answers", async () => {
    const dir = mkdtempSync("/tmp/tswarm-ssh-");
    const requests: SshData[] = [];
    const ssh = await forwardSsh(["default", "github"], dir, (request) => {
      requests.push(request);
      const { connection, agent, data, end } = request;
      const answer = end ? { end } : { data: Buffer.from(`${agent} has signed ${data}`) };
      ssh.receive(SshData.fromPartial({ connection, ...answer }));
    });
    try {
      const sockets = ssh.flags.filter((flag) => flag !== "--ssh").map((flag) => flag.split("="));
      expect(sockets.map(([id]) => id)).to.deep.equal(["default", "github"]);
      const answers = sockets.map(([, path]) => text(connect({ path: path!, allowHalfOpen: true }).end("it")));
      expect(await Promise.all(answers)).to.deep.equal(["default has signed it", "github has signed it"]);
      expect(new Set(requests.map(({ connection }) => connection)).size).to.equal(2);
      // At the end of the build, open connections end too.
      const open = connect(sockets[0]![1]!).resume();
      await once(open, "connect");
      await new Promise((resolve) => setTimeout(resolve, 10));
      ssh.close();
      await once(open, "close");
    } finally {
      ssh.close();
      rmSync(dir, { recursive: true });
    }
  });

  it("lose their connection if they send much more than is read", async () => {
    const dir = mkdtempSync("/tmp/tswarm-ssh-");
    const ended = Promise.withResolvers<void>();
    const ssh = await forwardSsh(["default"], dir, ({ connection, end }) => {
      if (end) ended.resolve();
      else ssh.receive(SshData.fromPartial({ connection, data: Buffer.alloc(16 << 20) }));
    });
    const socket = connect(`${dir}/ssh-0`).on("error", () => {});
    socket.write("keys?");
    await ended.promise;
    socket.destroy();
    ssh.close();
    rmSync(dir, { recursive: true });
  });
});
