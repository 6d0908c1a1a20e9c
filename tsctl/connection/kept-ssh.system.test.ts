// The real ssh with a proxy that fails. Tests with a server are in test-cluster/e2e/clients/kept-ssh.long.test.ts.
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { dialKeptSsh } from "./kept-ssh.ts";

const CONFIG = `Host jumped
ProxyJump proxied
Host proxied
ProxyCommand sh -c 'echo token expired >&2'
`;

for (const host of ["proxied", "jumped"]) {
  describe(`a ${host} SSH connection`, () => {
    const { env } = process;
    let dir: string;
    const failure = (TSWARM_SSH_KEEP: string): Promise<string> => {
      process.env = { ...env, PATH: `${dir}:${env.PATH}`, XDG_RUNTIME_DIR: dir, TSWARM_SSH_KEEP };
      return dialKeptSsh(`ssh://${host}`).then(() => "", String);
    };

    beforeEach(() => {
      dir = mkdtempSync("/tmp/tsctl-proxy-");
      writeFileSync(join(dir, "config"), CONFIG);
      writeFileSync(join(dir, "ssh"), `#!/bin/sh\nexec /usr/bin/ssh -F ${dir}/config "$@"`, { mode: 0o755 });
    });
    afterEach(() => {
      process.env = env;
      rmSync(dir, { recursive: true });
    });

    it("gets a folder for its socket only on request", async () => {
      await failure("");
      expect(readdirSync(dir)).to.have.members(["config", "ssh"]);
      await failure("5m");
      expect(readdirSync(dir)).to.include(`tsctl-${process.geteuid!()}`);
    });

    it("reports what the proxy has printed", async () => {
      for (const keep of ["5m", ""]) expect(await failure(keep)).to.contain("token expired");
    });
  });
}
