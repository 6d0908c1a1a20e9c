// Keeps the UDP sockets for ESP open across restarts and crashes of the agent. Encrypted overlays need them to pass NAT.
// They have a keeper of their own, because they need no stand-in.
import { join } from "node:path";
import { closeFd } from "#base/linux/descriptors.ts";
import type { Logger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { createSupervisor } from "#base/supervisor.ts";
import type { EspCopies } from "#net/exec/esp-ports.ts";
import type { EspPort } from "#net/model/host-state.ts";
import { handOver, takeOver } from "#node-agent/network/dns/handover.ts";
import { createKeeper, idleKeeperCommand } from "#node-agent/network/dns/keeper.ts";

const nameOf = ({ family, port }: EspPort): string => JSON.stringify({ family, port });

/** Begins with the sockets of the previous agent. `suspend` leaves them to the next one. */
export const resumeEspSockets = (runDir: string, logger: Logger): EspCopies & { suspend(): Promise<void> } => {
  const path = join(runDir, "esp-sockets.json");
  const command = idleKeeperCommand(runDir);
  const keeper = createKeeper(path, command, createSupervisor({ clock: realClock, logger, onChange: () => {} }));
  const sockets = takeOver(path);
  keeper.beginServing();
  for (const [name, fd] of sockets) void keeper.keep(name, fd);
  return {
    list: () => [...sockets].map(([name, fd]) => ({ port: JSON.parse(name), fd })),
    keep({ port, fd }) {
      sockets.set(nameOf(port), fd);
      void keeper.keep(nameOf(port), fd);
    },
    release(port) {
      const name = nameOf(port);
      const fd = sockets.get(name);
      if (fd === undefined) return;
      sockets.delete(name);
      void keeper.release(name).then(() => closeFd(fd));
    },
    async suspend() {
      try {
        handOver(path, sockets, command);
      } catch (error) {
        logger.warn("failed to keep the ESP sockets open for the next agent", { error });
      }
      await keeper.stop();
      for (const fd of sockets.values()) closeFd(fd);
      sockets.clear();
    },
  };
};
