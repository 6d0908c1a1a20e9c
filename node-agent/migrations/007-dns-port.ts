// 0.3.0 opened the DNS sockets of containers on port 253, and each agent since has inherited them. Today's DNS filter does not reach
// that port, so they are replaced. No query is lost: new ones wait in the new sockets, while the stand-in answers the others.
import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { attempt } from "#base/attempt.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import { closeFd } from "#base/linux/descriptors.ts";
import { call, cFunction } from "#base/linux/glibc.ts";
import { unlessMissing } from "#base/node/files.ts";
import { someOf } from "#base/text/some-of.ts";
import { netnsPathOf } from "#net/exec/kernel.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { DNS_PORT, DNS_SOCKET_PORT } from "#net/model/dns.ts";
import { containerNs } from "#net/model/ifname.ts";
import { dnsHandoverPath } from "#node-agent/network/dns/dns-servers.ts";
import { DnsSockets } from "#node-agent/network/dns/dns-sockets.ts";
import { borrow, handOver, listenerName, type Sockets, takeOver } from "#node-agent/network/dns/handover.ts";
import { keeperCommand } from "#node-agent/network/dns/keeper.ts";
import type { Step } from "./step.ts";

const FORMER_PORT = 253;
/** The stand-in needs about half of this to start. musl waits 5 s for an answer. */
const DRAIN_MS = 3_000;
const POLL_MS = 20;
const POLLIN = 1;
const NO_HOLDER = ["ENOENT", "ESRCH", "EINVAL"];

const getsockname = cFunction("int getsockname(int fd, void *address, void *length)");
const poll = cFunction("int poll(void *fds, ulong count, int timeout)");

const portOf = (fd: number): number => {
  const address = Buffer.alloc(16);
  call("getsockname", getsockname(fd, address, Uint32Array.of(address.length)));
  return address.readUInt16BE(2);
};

const hasQueries = (fd: number): boolean => poll(Int32Array.of(fd, POLLIN), 1, 0) > 0;

const closeAll = (sockets: Sockets): void => {
  for (const fd of sockets.values()) closeFd(fd);
};

const openOn = (port: number, taskId: string, netns: string): Sockets => {
  const opener = new DnsSockets(new Map(), undefined, port);
  const { rawFd } = opener.open(taskId, netns);
  if (rawFd !== undefined) closeFd(rawFd);
  return opener.all();
};

/** Opens the sockets of a container on today's port, and sends its queries there. Sockets on port 53 get them too. */
const redirect = (taskId: string, netns: string): Sockets => {
  using rtnl = Rtnl.open(netns);
  const opened = attempt(() => openOn(DNS_SOCKET_PORT, taskId, netns)) ?? openOn(DNS_PORT, taskId, netns);
  try {
    rtnl.dnsFilterSet();
  } catch (error) {
    closeAll(opened);
    throw error;
  }
  return opened;
};

/** `opened` has the new sockets, by the names of those that they replace. */
const redirectAll = (present: Sockets, runDir: string): { opened: Sockets; failures: string[] } => {
  const opened: Sockets = new Map();
  const failures: string[] = [];
  for (const [taskId, fd] of present) {
    if (!present.has(listenerName(taskId)) || portOf(fd) !== FORMER_PORT) continue;
    const netns = netnsPathOf(runDir, containerNs(taskId));
    if (!existsSync(netns)) continue;
    try {
      for (const [name, replacement] of redirect(taskId, netns)) opened.set(name, replacement);
    } catch (error) {
      failures.push(`${taskId} (${TswarmError.from(error).message})`);
    }
  }
  return { opened, failures };
};

const untilAnswered = async (fds: readonly number[]): Promise<void> => {
  for (let ms = 0; ms < DRAIN_MS && fds.some(hasQueries); ms += POLL_MS) await sleep(POLL_MS);
};

export const dnsPort: Step = {
  name: "007-dns-port",
  canWait: false,
  items: ({ runDir }) => [dnsHandoverPath(runDir)],
  async migrate(path, context) {
    using cleanup = new DisposableStack();
    // Without a holder, the sockets are closed already.
    const present = cleanup.adopt(unlessMissing(() => borrow(path), NO_HOLDER) ?? new Map<string, number>(), closeAll);
    const { opened, failures } = redirectAll(present, context.runDir);
    cleanup.adopt(opened, closeAll);
    if (opened.size > 0) {
      await untilAnswered([...opened.keys()].map((name) => present.get(name)!));
      closeAll(takeOver(path));
      handOver(path, new Map([...present, ...opened]), keeperCommand(context));
    }
    if (failures.length === 0) return;
    const reason = `failed to move the DNS server from port ${FORMER_PORT} in the tasks ${someOf(failures)}`;
    const remedy = "Reboot this host, which replaces these containers";
    throw fieldError("unavailable", path, reason, remedy);
  },
};
