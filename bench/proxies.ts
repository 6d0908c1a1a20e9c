// Compares Debian's HAProxy and Caddy on loopback, in interleaved rounds of wrk with HTTP/1.1 over TLS.
// Usage, as root: node bench/proxies.ts [rounds = 15]
import { spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { silentLogger } from "#base/log.ts";
import { unpackPackage } from "#base/testing/debian-package.ts";
import { scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { openProxy, stopProxy } from "#node-agent/ingress/proxy/haproxy/haproxy.ts";
import { certificate, service, until } from "#node-agent/ingress/proxy/haproxy/testing/site.ts";
import { parseCount } from "./measure/arguments.ts";
import { printFigures } from "./measure/figures.ts";
import { inSandbox, type Sandbox } from "./measure/sandbox.ts";

const ROUNDS = parseCount("rounds", process.argv[2] ?? "15");
const caddy = join(unpackPackage("caddy"), "usr/bin/caddy");
const netns = scratchNetns();

const DEFAULTS = `
defaults
  mode http
  timeout connect 5s
  timeout client 1m
  timeout server 1m`;

const TASK = `${DEFAULTS}
frontend task
  bind 127.0.0.1:8000
  http-request return status 200 content-type text/plain string ok
`;

const BY_HAND = `${DEFAULTS}
frontend https
  bind :::8001 v4v6 ssl crt web.pem alpn h2,http/1.1
  http-request set-header x-forwarded-for %[src]
  http-request set-header x-forwarded-proto https
  http-request set-header x-forwarded-host %[req.hdr(host)]
  use_backend web if { req.hdr(host) -i localhost }
backend web
  server task 127.0.0.1:8000
`;

const CADDYFILE = `{
  admin off
  auto_https off
}
https://localhost:8002 {
  tls web.pem web.pem
  reverse_proxy 127.0.0.1:8000
}
`;

type Subject = { readonly name: string; readonly pid: number; readonly port: number; readonly host?: string };
type Round = { readonly perSecond: number; readonly p99Ms: number };

const measure = ({ port, host = "localhost" }: Subject): Round => {
  const report = netns.exec(
    "wrk",
    "-t1",
    "-c16",
    "-d1s",
    "--latency",
    `-HHost: ${host}`,
    `https://localhost:${port}/api/x`,
  );
  if (/Non-2xx|Socket errors/.test(report)) throw new Error(`requests have failed:\n${report}`);
  const [, p99, unit] = /99%\s+([\d.]+)(us|ms|s)/.exec(report)!;
  const p99Ms = Number(p99) * { us: 0.001, ms: 1, s: 1_000 }[unit as "s"];
  return { perSecond: Number(/Requests\/sec:\s+(\S+)/.exec(report)![1]), p99Ms };
};

const startAll = async ({ dir, children }: Sandbox): Promise<Subject[]> => {
  const start = async (port: number, config: string, ...argv: string[]): Promise<{ pid: number; port: number }> => {
    writeFileSync(join(dir, `${port}.cfg`), config);
    const env = { PATH: process.env.PATH, HOME: dir };
    const child = spawn("nsenter", [`--net=${netns.path}`, ...argv, `${port}.cfg`], {
      cwd: dir,
      env,
      stdio: "ignore",
      detached: true,
    });
    children.push(child);
    await until(() => netns.exec("ss", "-Htln", "sport", String(port)) !== "");
    return { pid: child.pid!, port };
  };
  netns.ip("link", "set", "lo", "up");
  const own = await certificate("localhost");
  writeFileSync(join(dir, "web.pem"), own.pem);
  await start(8000, TASK, "haproxy", "-f");
  const web = service([1], { host: "localhost" }, { host: "paths.test", path: "/api" });
  const proxy = await openProxy(
    { namespace: netns.path, folder: join(dir, "proxy"), logger: silentLogger },
    { services: new Map([["web", web]]), certificates: new Map([[own.id, own]]) },
  );
  proxy.close();
  return [
    { name: "HAProxy by hand", ...(await start(8001, BY_HAND, "haproxy", "-f")) },
    { name: "a route", pid: proxy.pid(), port: 443 },
    { name: "a route with a path", pid: proxy.pid(), port: 443, host: "paths.test" },
    { name: "Caddy", ...(await start(8002, CADDYFILE, caddy, "run", "--adapter=caddyfile", "--config")) },
  ];
};

const compare = (subjects: readonly Subject[]): void => {
  // The first round warms up.
  const rounds = Array.from({ length: ROUNDS + 1 }, () => subjects.map(measure)).slice(1);
  for (const [i, { name, pid }] of subjects.entries()) {
    const kib = Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))![1]);
    console.log(`${name}: ${(kib / 1024).toFixed(0)} MiB resident`);
    printFigures(
      "  requests",
      rounds.map((round) => round[i]!.perSecond),
      "/s",
      0,
    );
    printFigures(
      "  compared with the first",
      rounds.map((round) => round[i]!.perSecond / round[0]!.perSecond),
      "×",
    );
    printFigures(
      "  p99",
      rounds.map((round) => round[i]!.p99Ms),
      "ms",
    );
  }
};

await inSandbox(async (sandbox) => {
  try {
    compare(await startAll(sandbox));
  } finally {
    await stopProxy(join(sandbox.dir, "proxy"));
    netns.remove();
  }
});
