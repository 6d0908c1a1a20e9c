// The options of buildah for the network of RUN instructions. Pure.
import { isIP } from "node:net";
import { fieldError } from "#base/errors.ts";
import { INSIDE } from "./sandbox.ts";

/** `path`: a network namespace, in which the agent answers DNS queries. */
export type StepNetwork = "host" | "none" | { readonly path: string };

export const networkFlags = (network: StepNetwork): string[] =>
  typeof network === "string"
    ? ["--network", network]
    : ["--network", INSIDE.netns, "--dns", "127.0.0.11", "--dns-option", "ndots:0"];

/** Converts entries "name:address" for /etc/hosts. Throws `invalid` for others. An IPv6 address may be in brackets. */
export const hostFlags = (hosts: readonly string[], hostGateway: string): string[] =>
  hosts.flatMap((entry) => {
    const [, name, written = ""] = /^([^\s:,;"#\p{Cc}]+):\[?(.*?)\]?$/u.exec(entry) ?? [];
    const address = written === "host-gateway" ? hostGateway : written;
    if (isIP(address) !== 0) return ["--add-host", `${name}:${address}`];
    throw fieldError("invalid", "hosts", `"${entry}" is not a name with an address`, "Write it as db:192.0.2.1");
  });
