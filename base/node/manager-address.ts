// Tells the programs of a host where its manager listens. Users who can't open the agent's socket connect there with a token.
import { readFileSync, writeFileSync } from "node:fs";

const fileOf = (agentSocket: string): string => `${agentSocket}.manager`;

/** Both addresses are "host:port". */
export const publishManagerAddress = (agentSocket: string, listen: string, advertise: string): void => {
  const isAnyAddress = /^(0\.0\.0\.0|\[::\]):/.test(listen);
  writeFileSync(fileOf(agentSocket), `${isAnyAddress ? advertise : listen}\n`, { mode: 0o644 });
};

/** Throws ENOENT if the host has had no manager since its start. */
export const readManagerAddress = (agentSocket: string): string => readFileSync(fileOf(agentSocket), "utf8").trim();
