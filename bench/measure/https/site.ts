// A cluster of one node with a web service behind a route. Clients run in the namespace of the cluster's switch.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Task } from "#proto/gen/types.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { testImages } from "#test-cluster/harness/images/images.ts";
import { type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { loadImages } from "#test-cluster/harness/namespaces/form.ts";
import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import type { Control } from "../cluster.ts";

export const HOST = "web.test";
/** Has a route with the path /api. */
export const HOST_WITH_PATH = "api.test";
/** Its TLS is passed through, where a benchmark asks for that. */
export const PASSED_HOST = "mail.test";
export const WEB_IMAGE = "localhost/web:1";

/** Does little, so that the proxies make the difference. */
const NGINX = `user root;
pid /run/nginx.pid;
events { worker_connections 1024; }
http {
  access_log off;
  keepalive_requests 10000000;
  server {
    listen 80;
    location / { return 200 "$http_x_forwarded_for $http_x_forwarded_proto $http_x_forwarded_host"; }
  }
}`;

export type Site = {
  readonly control: Control;
  readonly node: NodeLayout;
  readonly clientAddress: string;
  /** The arguments of `ip` that run a program as a client. */
  readonly asClient: readonly string[];
  /** The file with the certificate of the local CA. */
  readonly ca: string;
};

export type HttpsProxy = {
  readonly name: string;
  readonly host: string;
  readonly port: number;
  readonly ca: string;
  /** The client acts as a proxy for this address. */
  readonly forwardedFor?: string;
};

/** The flags of curl and h2load for the headers of a request. */
export const headerFlags = ({ forwardedFor }: HttpsProxy): string[] =>
  forwardedFor ? ["-H", `x-forwarded-for: ${forwardedFor}`] : [];

/** Returns the file's path. */
export const writeOnNode = (node: NodeLayout, name: string, content: string): string => {
  const path = join(node.dir, name);
  writeFileSync(path, content);
  return path;
};

export const bindMount = (source: string, target = source): string =>
  `--mount=type=bind,source=${source},target=${target},readonly`;

export const tasksOf = async ({ control }: Site, service: string): Promise<Task[]> =>
  (await control.listTasks({ filters: [{ key: "service", values: [service] }] })).tasks;

/** Waits until the proxy has a valid certificate, and gives an answer that contains `expected`. */
export const untilAnswering = (site: Site, proxy: HttpsProxy, expected: string): Promise<boolean> => {
  const { name, host, port, ca } = proxy;
  const curl = [
    "curl",
    "-isS",
    "-m",
    "5",
    "--noproxy",
    "*",
    "--cacert",
    ca,
    "--connect-to",
    `::${site.node.ipv4}:${port}`,
  ];
  return eventually(`${name} answers "${expected}"`, 15_000, () =>
    run("ip", [...site.asClient, ...curl, ...headerFlags(proxy), `https://${host}/api/`]).includes(expected),
  );
};

/** On the ingress network, only a proxy of the same stack reaches the tasks. */
export const IN_STACK = "--label=com.docker.stack.namespace=bench";

export const createSite = async (cluster: TestCluster, control: Control): Promise<Site> => {
  const node = cluster.node("node1");
  const { switchNetns } = cluster.layout;
  const clientAddress = node.ipv4.replace(/\d+$/, "254");
  run("ip", ["-n", switchNetns, "addr", "add", `${clientAddress}/24`, "dev", "br0"]);
  loadImages(cluster, [testImages.find(({ name }) => name === WEB_IMAGE)!.archive]);
  const config = bindMount(writeOnNode(node, "nginx.conf", NGINX), "/etc/nginx/nginx.conf");
  const routes = [HOST, `${HOST_WITH_PATH}/api`].map((route) => `--publish=${route}:80/https`);
  tsctl(node, "service", "create", "--name=web", IN_STACK, "--replicas=2", ...routes, config, WEB_IMAGE);
  const pem = await eventually(
    "the local CA exists",
    5_000,
    async () => (await control.listRoutes({ serviceIds: [] })).localCaPem || false,
  );
  return {
    control,
    node,
    clientAddress,
    asClient: ["netns", "exec", switchNetns],
    ca: writeOnNode(node, "ca.pem", pem),
  };
};
