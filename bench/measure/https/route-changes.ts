// Measures the time from the request for a route until a client gets an answer through it.

import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { Route } from "#proto/gen/route.ts";
import { ServiceSpec } from "#proto/gen/types.ts";
import type { Control } from "../cluster.ts";
import { type Site, untilAnswering, WEB_IMAGE } from "./site.ts";

const ROUTES_PER_SERVICE = 10;

/** Tries every 2 ms. Prints a line when the route works, and another one when it is gone again. The first line says that it is absent. */
const PROBE = `
import socket, ssl, sys, time
address, ca, host, path = sys.argv[1:]
context = ssl.create_default_context(cafile=ca)
def is_served():
    plain = socket.create_connection((address, 443), 10)
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    try:
        with context.wrap_socket(plain, server_hostname=host) as tls:
            tls.sendall(f"GET {path}/ HTTP/1.1\\r\\nHost: {host}\\r\\n\\r\\n".encode())
            return tls.recv(4096).startswith(b"HTTP/1.1 200")
    except ssl.SSLError: return False
for wanted in False, True, False:
    while is_served() != wanted: time.sleep(0.002)
    print(wanted, flush=True)`;

export const routeTo = (host: string, path = ""): Route => Route.fromPartial({ host, path, port: 80, scheme: "https" });

/** Adds routes until there are `count`. Each has its own host and certificate. Their services have no tasks. */
export const fillRoutes = async (site: Site, count: number): Promise<void> => {
  const missing = count - (await site.control.listRoutes({ serviceIds: [] })).routes.length;
  const all = Array.from({ length: missing }, (_, i) => routeTo(`site${i}.test`));
  const services = Map.groupBy(all, (_, i) => `sites${Math.floor(i / ROUTES_PER_SERVICE)}`);
  for (const [name, routes] of services) {
    const spec = ServiceSpec.fromPartial({
      annotations: { name },
      replicas: 0,
      routes,
      task: { container: { image: WEB_IMAGE } },
    });
    await site.control.createService({ spec });
  }
  for (const [name, routes] of services)
    await untilAnswering(site, { name, host: routes.at(-1)!.host, port: 443, ca: site.ca }, "HTTP/2 503");
};

type Edit = (routes: Route[]) => Route[];

/** Changes the web service, and returns the time of the request. */
const changeRoutes = async (control: Control, edit: Edit): Promise<number> => {
  const { id, meta, spec } = (await control.getService({ ref: "web" })).service!;
  const began = performance.now();
  await control.updateService({
    id,
    version: meta!.version,
    spec: { ...spec!, routes: edit(spec!.routes) },
    rollback: false,
  });
  return began;
};

/** Otherwise, the code of the cluster that has got more routes would be better optimized. */
export const warmUp = async ({ control }: Site): Promise<void> => {
  const route = routeTo("warm.test");
  for (let i = 0; i < 100; i++) {
    await changeRoutes(control, (routes) => [...routes, route]);
    await changeRoutes(control, (routes) => routes.filter(({ host }) => host !== route.host));
  }
};

/** Adds a route to the web service, and removes it again. Returns the ms until it was served. */
export const timeNewRoute = async ({ control, node, asClient, ca }: Site, route: Route): Promise<number> => {
  const probe = spawn("ip", [...asClient, "python3", "-c", PROBE, node.ipv4, ca, route.host, route.path], {
    stdio: ["ignore", "pipe", "inherit"],
    timeout: 30_000,
  });
  const lines = createInterface(probe.stdout)[Symbol.asyncIterator]();
  const noticed = async (): Promise<void> => {
    if ((await lines.next()).done) throw new Error(`the change of ${route.host}${route.path} did not reach the client`);
  };
  const change = async (edit: Edit): Promise<number> => {
    const began = await changeRoutes(control, edit);
    await noticed();
    return performance.now() - began;
  };
  try {
    await noticed();
    const ms = await change((routes) => [...routes, route]);
    await change((routes) => routes.filter(({ host, path }) => host !== route.host || path !== route.path));
    return ms;
  } finally {
    probe.kill();
  }
};
