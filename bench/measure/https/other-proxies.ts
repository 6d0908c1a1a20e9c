// The proxies that routes are compared with. Like the node's own, each has a namespace on the ingress network behind a published
// port, connects to the tasks there, has a P-256 certificate, and sets the three X-Forwarded headers.

import { spawn } from "node:child_process";
import { openSync } from "node:fs";
import { join } from "node:path";
import { installDockerClients } from "#base/testing/docker-clients.ts";
import { splitPrefix } from "#net/model/cidr.ts";
import { tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { joinCgroup, run } from "#test-cluster/harness/namespaces/system.ts";
import { COMMAND } from "../tasks.ts";
import { bindMount, HOST, type HttpsProxy, IN_STACK, PASSED_HOST, type Site, tasksOf, writeOnNode } from "./site.ts";

type Extras = { readonly logs?: boolean; readonly passesTls?: boolean };

/** The usual way to share a port: a frontend reads the server name, and hands other names on through a Unix socket. */
const passingTls = (backend: string): string => `
frontend tls
  mode tcp
  bind :443
  tcp-request inspect-delay 5s
  tcp-request content accept if { req.ssl_hello_type 1 }
  use_backend passed if { req.ssl_sni -i ${PASSED_HOST} }
  default_backend decrypt
backend passed
  mode tcp
  server passed ${backend}:80
backend decrypt
  mode tcp
  server https abns@https send-proxy-v2`;

const haproxyConfig = (pem: string, backends: readonly string[], { logs, passesTls }: Extras): string => `
global
  maxconn 4000
defaults
  mode http
  timeout connect 5s
  timeout client 1m
  timeout server 1m
${passesTls ? passingTls(backends[0]!) : ""}
frontend https
  bind ${passesTls ? "abns@https accept-proxy" : ":443"} ssl crt ${pem} alpn h2,http/1.1
  ${logs ? "option httplog\n  log stdout format raw daemon" : ""}
  http-request set-header x-forwarded-for %[src]
  http-request set-header x-forwarded-proto https
  http-request set-header x-forwarded-host %[req.hdr(host)]
  use_backend web if { req.hdr(host) -i ${HOST} }
backend web
  balance roundrobin
${backends.map((address, i) => `  server web${i} ${address}:80\n`).join("")}`;

const traefikConfig = (pem: string, backends: readonly string[]): string =>
  JSON.stringify({
    http: {
      routers: { web: { rule: `Host(\`${HOST}\`)`, service: "web", tls: {} } },
      services: { web: { loadBalancer: { servers: backends.map((address) => ({ url: `http://${address}` })) } } },
    },
    tls: { certificates: [{ certFile: pem, keyFile: pem }] },
  });

const selfSigned = (): string => {
  const key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout -";
  return run("openssl", `req -x509 ${key} -subj /CN=${HOST} -addext subjectAltName=DNS:${HOST}`.split(" "));
};

/** Starts HAProxy four times, and Traefik. They end with the cluster. */
export const startOtherProxies = async (site: Site): Promise<HttpsProxy[]> => {
  const { node } = site;
  const pem = writeOnNode(node, "web.pem", selfSigned());
  const backends = (await tasksOf(site, "web")).map(({ attachments }) => splitPrefix(attachments[0]!.ipv4).address);
  const publish = (name: string, port: number, flags: string[], command: string[]): HttpsProxy => {
    tsctl(
      node,
      "service",
      "create",
      `--name=proxy${port}`,
      `--publish=${port}:443`,
      IN_STACK,
      ...flags,
      "localhost/tools:1",
      ...command,
    );
    return { name, host: HOST, port, ca: pem };
  };
  // Only the namespace is that of a container. The node's proxy does not pay for a seccomp filter either.
  const startHaproxy = async (name: string, port: number, extras: Extras = {}): Promise<HttpsProxy> => {
    const proxy = publish(name, port, [], COMMAND);
    const [task] = await tasksOf(site, `proxy${port}`);
    const config = writeOnNode(node, `haproxy${port}.cfg`, haproxyConfig(pem, backends, extras));
    const child = spawn("nsenter", [`--net=/proc/${task!.status!.pid}/ns/net`, "haproxy", "-f", config], {
      stdio: ["ignore", openSync(join(node.dir, `haproxy${port}.log`), "a"), "inherit"],
    });
    joinCgroup(`${node.cgroup}/host`, child.pid!);
    return proxy;
  };
  const traefik = join(installDockerClients(), "traefik");
  const config = writeOnNode(node, "traefik.yaml", traefikConfig(pem, backends));
  const flags = [
    "--entrypoints.https.address=:443",
    "--global.checknewversion=false",
    `--providers.file.filename=${config}`,
  ];
  return [
    await startHaproxy("HAProxy by hand", 8001),
    await startHaproxy("the same again (noise)", 8002),
    await startHaproxy("the same with its usual log in a file", 8004, { logs: true }),
    await startHaproxy("HAProxy by hand that passes TLS through", 8005, { passesTls: true }),
    publish(
      "Traefik",
      8003,
      [traefik, config, pem].map((path) => bindMount(path)),
      [traefik, ...flags],
    ),
  ];
};
