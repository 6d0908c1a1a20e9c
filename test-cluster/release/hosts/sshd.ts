// Debian's sshd on a host of a test cluster, behind a relay on loopback that delays or swallows what it gets.
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { eventually, ROOT } from "#test-cluster/e2e/fixture.ts";
import { type Host, installPackages } from "./host.ts";

const PREPARE = `mkdir -p /run/sshd /run/tswarm
ln -s "$1" /run/tswarm/tswarm.sock
ln -sf "$2" /usr/bin/tsctl
grep -q ^sshd: /etc/passwd || echo sshd:x:990:65534::/run/sshd:/bin/false >>/etc/passwd
echo 'admin:*:4000:65534::/:/bin/sh' >>/etc/passwd
sed -i 's|^root:.*|root:*:0:0::/:/bin/sh|' /etc/passwd
install -m 4755 "$(readlink -f /usr/bin/sudo)" /usr/local/bin/sudo
printf '%s\\n' 'Defaults !fqdn, !pam_acct_mgmt' 'admin ALL=NOPASSWD: ALL' >/etc/sudoers
echo "127.0.0.1 $(hostname)" >>/etc/hosts
cd "$3"
for key in host_key user_key limited_key; do ssh-keygen -q -t ed25519 -N "" -f $key; done
echo "server $(cat host_key.pub)" >known_hosts
printf '%s\\n' "$(cat user_key.pub)" "restrict $(cat limited_key.pub)" >/run/keys
printf '%s\\n' "ListenAddress 127.0.0.1" "HostKey $3/host_key" "AuthorizedKeysFile /run/keys" "LogLevel VERBOSE" >/run/sshd_config`;

export type Sshd = {
  /** A temporary folder. It is also the XDG_RUNTIME_DIR of `env`. */
  readonly dir: string;
  /** With it, `ssh` reaches the server by any name, as root or as admin, who has sudo. The name "limited" can't forward. */
  readonly env: NodeJS.ProcessEnv;
  /** Sets additional lines of the client's configuration. */
  configure(...lines: string[]): void;
  /** So far. A session is a program that the server has started. */
  counts(): { logins: number; sessions: number };
  openConnections(): number;
  /** Lets the open connections lose all data from now on. */
  silence(): void;
  /** Closes the open connections, which ends their clients. */
  disconnect(): void;
  close(): void;
};

/** Call it before the agent starts. The relay runs in this process, so clients must be run asynchronously. */
export const startSshd = async (host: Host, roundTripMs = 0): Promise<Sshd> => {
  const dir = mkdtempSync("/tmp/sshd-");
  await installPackages(host, ["openssh-server", "libwrap0", "sudo"]);
  await host.sh(PREPARE, host.socket, join(ROOT, "bin/tsctl"), dir);
  host.start(["/usr/sbin/sshd", "-De", "-f", "/run/sshd_config"], "sshd.log");
  host.start(["socat", `UNIX-LISTEN:${dir}/server,fork`, "TCP:127.0.0.1:22,nodelay"], "socat.log");
  const count = (text: string): number => readFileSync(join(host.dir, "sshd.log"), "utf8").split(text).length - 1;
  await eventually("sshd listens", 5_000, () => count("Server listening") > 0 && readdirSync(dir).includes("server"));

  const sockets = new Set<Socket>();
  const pass = (from: Socket, to: Socket): void => {
    sockets.add(from);
    from.on("data", (data) => setTimeout(() => to.write(data), roundTripMs / 2));
    from.on("error", () => to.destroy());
    from.on("close", () => {
      sockets.delete(from);
      setTimeout(() => to.end(), roundTripMs / 2);
    });
  };
  const relay = createServer({ noDelay: true }, (client) => {
    const server = connect(join(dir, "server"));
    pass(client, server);
    pass(server, client);
  });
  await once(relay.listen(0, "127.0.0.1"), "listening");

  const config = `HostName 127.0.0.1
Port ${(relay.address() as AddressInfo).port}
HostKeyAlias server
UserKnownHostsFile ${dir}/known_hosts
IdentityAgent none
BatchMode yes
Host limited
  IdentityFile ${dir}/limited_key
Host * !limited
  IdentityFile ${dir}/user_key`;
  const configure = (...lines: string[]): void => writeFileSync(join(dir, "config"), [...lines, config].join("\n"));
  configure();
  writeFileSync(join(dir, "ssh"), `#!/bin/sh\nexec /usr/bin/ssh -F ${dir}/config "$@"`, { mode: 0o755 });
  const disconnect = (): void => {
    for (const socket of sockets) socket.destroy();
  };
  return {
    dir,
    env: { ...process.env, PATH: `${dir}:${process.env.PATH}`, XDG_RUNTIME_DIR: dir },
    configure,
    counts: () => ({ logins: count("Accepted publickey"), sessions: count("Starting session") }),
    openConnections: () => sockets.size / 2,
    silence: () => {
      for (const socket of sockets) socket.removeAllListeners("data").on("data", () => {});
    },
    disconnect,
    close: () => {
      disconnect();
      relay.close();
      rmSync(dir, { recursive: true });
    },
  };
};
