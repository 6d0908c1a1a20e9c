import { existsSync, readFileSync } from "node:fs";
import type { Logger } from "#base/log.ts";
import { writeFileDurably } from "#base/node/files.ts";
import { newWireGuardKey, wireGuardPublicKey } from "#base/node/wireguard-key.ts";
import { WIREGUARD_KEY, type WireGuardKey } from "#net/model/wireguard.ts";

/** Reads a private key, or creates one. The file has the format of `wg genkey`. */
export const openKeyFile = (file: string, logger: Logger): WireGuardKey => {
  if (existsSync(file)) {
    const stored = readFileSync(file, "utf8").trim();
    if (WIREGUARD_KEY.test(stored)) return { file, publicKey: wireGuardPublicKey(stored) };
    logger.error("a damaged key of WireGuard was replaced, check the disk", { file });
  }
  const created = newWireGuardKey();
  writeFileDurably(file, `${created}\n`);
  return { file, publicKey: wireGuardPublicKey(created) };
};
