import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { closeFd } from "./descriptors.ts";
import { unixListener } from "./unix-sockets.ts";

describe("unixListener", () => {
  it("lets many clients wait for a server that does not accept yet", async () => {
    using cleanup = new DisposableStack();
    const folder = cleanup.adopt(mkdtempSync(join(tmpdir(), "tswarm-unix-")), (path) =>
      rmSync(path, { recursive: true }),
    );
    const path = join(folder, "socket");
    cleanup.adopt(unixListener(path), closeFd);
    const clients = Array.from({ length: 100 }, () => cleanup.adopt(connect(path), (client) => client.destroy()));
    await Promise.all(clients.map((client) => once(client, "connect")));
  });
});
