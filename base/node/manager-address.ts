// Tells the programs of a host where its manager listens. Users who can't open the agent's socket connect there with a token.
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { fieldError } from "#base/errors.ts";
import { readTextIfExists } from "#base/node/files.ts";

const fileOf = (agentSocket: string): string => `${agentSocket}.manager`;
const forwardedFileOf = (agentSocket: string): string => `${agentSocket}.forwarded`;
const namespaceFileOf = (agentSocket: string): string => `${agentSocket}.netns`;

/** Both addresses are "host:port". */
export const publishManagerAddress = (agentSocket: string, listen: string, advertise: string): void => {
  const isAnyAddress = /^(0\.0\.0\.0|\[::\]):/.test(listen);
  writeFileSync(fileOf(agentSocket), `${isAnyAddress ? advertise : listen}\n`, { mode: 0o644 });
};

/** For a socket that is visible where its node's address is not, as with `make up`. It overrides the manager's own address. */
export const publishForwardedAddress = (agentSocket: string, address: string): void =>
  writeFileSync(forwardedFileOf(agentSocket), `${address}\n`, { mode: 0o644 });

/** For a node in a namespace of `ip netns`. Its socket is visible outside too, where its address would mean another host. */
export const publishNamespace = (agentSocket: string, name: string): void =>
  writeFileSync(namespaceFileOf(agentSocket), `${name} ${statSync(`/run/netns/${name}`).ino}`, { mode: 0o644 });

const requireSameNamespace = (agentSocket: string): void => {
  const [name, inode] = readTextIfExists(namespaceFileOf(agentSocket))?.split(" ") ?? [];
  if (name === undefined || Number(inode) === statSync("/proc/self/ns/net").ino) return;
  const reason = `this node's address exists only in the network namespace ${name}`;
  throw fieldError("unavailable", "host", reason, `To use a token, run the command under \`ip netns exec ${name}\``);
};

/** Throws ENOENT if the host has had no manager since its start, and `unavailable` outside of the node's network namespace. */
export const readManagerAddress = (agentSocket: string): string => {
  const forwarded = readTextIfExists(forwardedFileOf(agentSocket));
  if (forwarded !== undefined) return forwarded.trim();
  requireSameNamespace(agentSocket);
  return readFileSync(fileOf(agentSocket), "utf8").trim();
};
