// Formats published ports for lists and details.

import { hostText } from "#base/text/host-port.ts";
import type { Route } from "#proto/gen/route.ts";
import { type PortConfig, PortMode, PortProtocol } from "#proto/gen/types.ts";
import { routeKey } from "#proto/model/route.ts";
import { hostPorts, ingressPorts, protocolName } from "#specs/network/ports.ts";
import { enumName } from "#tsctl/output/plain.ts";

/** "*:8080->80/tcp, *:9000-9002->90-92/tcp". Consecutive ports are shown as a range, as in Docker. */
const portList = (ports: readonly PortConfig[]): string => {
  const runs: { readonly first: PortConfig; readonly last: PortConfig }[] = [];
  const ordered = [...ports].sort(
    (a, b) => a.protocol - b.protocol || a.published - b.published || a.target - b.target,
  );
  for (const port of ordered) {
    const run = runs.at(-1);
    const { last } = run ?? {};
    const follows =
      last?.protocol === port.protocol &&
      last.hostIp === port.hostIp &&
      port.published === last.published + 1 &&
      port.target === last.target + 1;
    if (run !== undefined && follows) runs[runs.length - 1] = { first: run.first, last: port };
    else runs.push({ first: port, last: port });
  }
  const span = (from: number, to: number): string => (from === to ? `${from}` : `${from}-${to}`);
  return runs
    .map(
      ({ first, last }) =>
        `${hostText(first.hostIp || "*")}:${span(first.published, last.published)}->${span(first.target, last.target)}/${protocolName(first.protocol)}`,
    )
    .join(", ");
};

/** The ports of a service in mode ingress, which every node accepts. */
export const servicePorts = (ports: readonly PortConfig[]): string => portList(ingressPorts(ports));

const SHOWN_ROUTES = 3;

/** Such as "shop.example.com/api->9000/https". */
export const routeList = (routes: readonly Route[], { trunc }: { readonly trunc: boolean }): string => {
  const shown = trunc ? routes.slice(0, SHOWN_ROUTES) : routes;
  const more = shown.length < routes.length ? ` and ${routes.length - shown.length} more` : "";
  return shown.map((route) => `${routeKey(route)}->${route.redirect ?? route.port}/${route.scheme}`).join(", ") + more;
};

/** The ports of a task in mode host, which only its own node accepts. */
export const taskPorts = (ports: readonly PortConfig[]): string =>
  portList(hostPorts(ports).filter((port) => port.published !== 0));

/** The lines of `inspect --pretty`, in Docker's format. */
export const portLines = (ports: readonly PortConfig[]): string[] =>
  ports.flatMap(({ published, protocol, target, mode, hostIp, name }) => [
    `PublishedPort = ${published === 0 ? "chosen on each node" : published}`,
    `  Protocol = ${enumName(PortProtocol, protocol)}`,
    `  TargetPort = ${target}`,
    `  PublishMode = ${enumName(PortMode, mode)}`,
    ...(hostIp === "" ? [] : [`  HostIP = ${hostIp}`]),
    ...(name === "" ? [] : [`  Name = ${name}`]),
  ]);
