// Keeps /etc/resolv.conf of containers with host networking up to date. They have a copy of the host's file, because a
// DHCP client or a VPN replaces that file, which a bind mount would not follow. When the host's file has changed, the
// copies are updated in place, except those that were edited. The text that was copied last is kept on disk, because
// the host's file may change while no agent runs.
import { existsSync, writeFileSync } from "node:fs";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { readTextIfExists } from "#base/node/files.ts";
import { readContainerFile, writeContainerFile } from "#node-agent/containers/runtime/container-file.ts";

const PERIOD_MS = 5_000;

export type ResolvConfCopies = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly hostPath: string;
  /** The file with the text that was copied last. */
  readonly seenPath: string;
  /** The containers' files, including those with another text. */
  readonly copies: () => readonly string[];
};

/** Checks the host's file immediately and then every 5 s. Returns a function that ends this. */
export const followResolvConf = ({ clock, logger, hostPath, seenPath, copies }: ResolvConfCopies): (() => void) => {
  let seen = readTextIfExists(seenPath);
  let cancel = (): void => {};
  const update = (copy: string, before: string, now: string): void => {
    try {
      if (hasText(copy, before)) writeContainerFile(copy, now);
    } catch (error) {
      // A lease of one container must not keep the others from their update.
      if (TswarmError.from(error).code !== "conflict") throw error;
      logger.warn("failed to update resolv.conf of a container", { path: copy, error });
    }
  };
  const check = (): void => {
    cancel = clock.after(PERIOD_MS, check);
    try {
      const now = readTextIfExists(hostPath);
      // Ignore an empty or missing file: another program may be writing it.
      if (now === undefined || now.trim() === "" || now === seen) return;
      for (const copy of copies()) if (seen !== undefined) update(copy, seen, now);
      writeFileSync(seenPath, now);
      seen = now;
    } catch (error) {
      logger.warn("failed to update resolv.conf of containers with host networking, retrying", { error });
    }
  };
  check();
  return () => cancel();
};

/** Reads only the beginning, because a container can fill its file. */
const hasText = (path: string, text: string): boolean =>
  existsSync(path) && readContainerFile(path, Buffer.byteLength(text) + 1).toString() === text;
