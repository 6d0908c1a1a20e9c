// For tests: a real DHCP server, router and DNS server (dnsmasq) in a network namespace.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

export type Dnsmasq = {
  /** Starts the server with more arguments, such as `--dhcp-range=…`. It knows the leases of its earlier runs. */
  start(...args: readonly string[]): Promise<void>;
  stop(): Promise<void>;
  /** The types of the DHCP messages that the server has received and sent, such as "DHCPACK". */
  messages(): string[];
  remove(): Promise<void>;
};

/** `netns`: the name of a namespace in /run/netns. */
export const createDnsmasq = (netns: string): Dnsmasq => {
  const dir = mkdtempSync(join(tmpdir(), "tswarm-dnsmasq-"));
  const options = [
    ...["--keep-in-foreground", "--conf-file=/dev/null", "--user=root", "--pid-file", "--no-resolv", "--no-hosts"],
    ...["--log-dhcp", `--log-facility=${join(dir, "log")}`, `--dhcp-leasefile=${join(dir, "leases")}`],
    // Otherwise it waits for 3 s before it offers an address.
    "--no-ping",
  ];
  let server: ChildProcess | undefined;
  const log = (): string => {
    try {
      return readFileSync(join(dir, "log"), "utf8");
    } catch {
      return "";
    }
  };
  // The server doesn't outlive a test whose cleanup has failed.
  const kill = (): void => void server?.kill("SIGKILL");
  process.on("exit", kill);
  const stop = async (): Promise<void> => {
    if (server === undefined) return;
    const ended = once(server, "exit");
    kill();
    await ended;
    server = undefined;
  };

  return {
    async start(...args) {
      const starts = (): number => log().split("started, version").length;
      const before = starts();
      server = spawn("ip", ["netns", "exec", netns, "dnsmasq", ...options, ...args], { stdio: "ignore" });
      for (; starts() === before; await sleep(20))
        if (server.exitCode !== null) throw new Error(`dnsmasq has ended: ${log()}`);
    },
    stop,
    messages: () => [...log().matchAll(/\b(DHCP[A-Z0-9]+)\(/g)].map(([, type]) => type!),
    async remove() {
      process.off("exit", kill);
      await stop();
      rmSync(dir, { recursive: true, force: true });
    },
  };
};
