// Tells the programs of a host where its manager listens. Users who can't open the agent's socket connect there with a token.
import { existsSync, readFileSync, writeFileSync } from "node:fs";

const fileOf = (agentSocket: string): string => `${agentSocket}.manager`;
const forwardedFileOf = (agentSocket: string): string => `${agentSocket}.forwarded`;

/** Both addresses are "host:port". */
export const publishManagerAddress = (agentSocket: string, listen: string, advertise: string): void => {
  const isAnyAddress = /^(0\.0\.0\.0|\[::\]):/.test(listen);
  writeFileSync(fileOf(agentSocket), `${isAnyAddress ? advertise : listen}\n`, { mode: 0o644 });
};

/** For a socket that is visible where its node's address is not, as with `make up`. It overrides the manager's own address. */
export const publishForwardedAddress = (agentSocket: string, address: string): void =>
  writeFileSync(forwardedFileOf(agentSocket), `${address}\n`, { mode: 0o644 });

/** Throws ENOENT if the host has had no manager since its start. */
export const readManagerAddress = (agentSocket: string): string => {
  const forwarded = forwardedFileOf(agentSocket);
  return readFileSync(existsSync(forwarded) ? forwarded : fileOf(agentSocket), "utf8").trim();
};
