// Debian's Knot as the authoritative server of a few zones, which accepts updates by RFC 2136. It also stands in for a resolver.
import { execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { isDebian12, unpackPackage } from "#base/testing/debian-package.ts";

/** These are unpacked, because installing the first would start a service. */
export const KNOT_PACKAGES = isDebian12()
  ? ["knot", "libknot13", "libdnssec9", "libzscanner4", "liburcu8", "libxdp1"]
  : ["knot", "libknot15", "libdnssec9t64", "libzscanner4t64", "liburcu8t64", "libxdp1"];

export type KnotOptions = {
  /** It listens on port 53, which is the only one that lexicon and NS records know. */
  readonly address: string;
  readonly netns?: string;
  /** Further lines of their zone files, by name. */
  readonly zones: Readonly<Record<string, string>>;
  /** The zones that the key can't change. */
  readonly foreign?: readonly string[];
};

export type Knot = {
  /** In base64. */
  readonly key: string;
  /** The text of a secret for the provider. That of `exec` names a program that calls nsupdate. */
  secretFor(provider: "ddns" | "exec", key?: string): string;
  /** The arguments of all calls of that program. */
  calls(): string[];
  /** The names of the TXT records in all zones. */
  records(): Promise<string[]>;
  stop(): Promise<void>;
};

const PROGRAM = `#!/bin/sh
echo "$@" >>"$CALLS"
action=add; [ "$1" = present ] || action=delete
printf 'key hmac-sha256:acme %s\\nserver %s\\nzone %s\\nupdate %s %s 1 TXT "%s"\\nsend\\n' \\
  "$KEY" "$SERVER" "$TSWARM_DNS_ZONE" $action "$2" "$3" | nsupdate -v || { echo "the key $KEY is refused" >&2; exit 3; }
`;

export const startKnot = async ({ address, netns, zones, foreign = [] }: KnotOptions): Promise<Knot> => {
  const folder = mkdtempSync(join(tmpdir(), "knot-"));
  const file = (name: string, text: string): string => {
    writeFileSync(join(folder, name), text, { mode: 0o700 });
    return join(folder, name);
  };
  const key = randomBytes(32).toString("base64");
  const [program, calls] = [file("set-record", PROGRAM), file("calls", "")];
  const zoneLines = Object.entries(zones).map(([zone, lines]) => {
    const path = file(`${zone}.zone`, `$TTL 1\n@ SOA ns admin 1 60 60 60 1\n@ NS ns\nns A ${address}\n${lines}\n`);
    return `  - domain: ${zone}\n    file: ${path}\n    acl: [transfer${foreign.includes(zone) ? "" : ", update"}]\n`;
  });
  const config = `server:
  listen: ${address}@53
  rundir: ${folder}
database:
  storage: ${folder}
key:
  - id: acme
    algorithm: hmac-sha256
    secret: ${key}
acl:
  - id: update
    key: acme
    action: update
  - id: transfer
    action: transfer
zone:
${zoneLines.join("")}`;
  const roots = KNOT_PACKAGES.map(unpackPackage);
  const libraries = roots.map((root) => join(root, "usr/lib/x86_64-linux-gnu")).join(":");
  const enter = netns ? ["nsenter", `--net=/run/netns/${netns}`] : [];
  const command = [...enter, join(roots[0]!, "usr/sbin/knotd"), "-c", file("knot.conf", config)];
  const env = { PATH: process.env.PATH, LD_LIBRARY_PATH: libraries };
  const server = spawn("setpriv", ["--pdeathsig=KILL", ...command], { env, stdio: ["ignore", "pipe", "pipe"] });
  await new Promise<void>((resolve, reject) => {
    let log = "";
    for (const output of [server.stdout, server.stderr])
      output.on("data", (text) => {
        log += text;
        if (log.includes("server started") && log.split("] loaded").length > zoneLines.length) resolve();
      });
    server.on("exit", () => reject(new Error(`knotd has ended: ${log}`)));
  });
  return {
    key,
    secretFor(provider, given = key) {
      const lines =
        provider === "exec"
          ? [`EXEC_PATH=${program}`, `KEY=${given}`, `SERVER=${address}`, `CALLS=${calls}`]
          : [`LEXICON_DDNS_AUTH_TOKEN=hmac-sha256:acme:${given}`, `LEXICON_DDNS_DDNS_SERVER=${address}`];
      return [...lines, `TSWARM_DNS_RESOLVERS=${address}`, ""].join("\n");
    },
    calls: () => readFileSync(calls, "utf8").split("\n").filter(Boolean),
    async records() {
      const transfers = Object.keys(zones).flatMap((zone) => [zone, "AXFR"]);
      const { stdout } = await promisify(execFile)("env", [...enter, "dig", `@${address}`, ...transfers]);
      if (stdout.split("XFR size").length <= zoneLines.length) throw new Error(`a transfer has failed: ${stdout}`);
      return [...stdout.matchAll(/^(\S+)\.\s+\d+\s+IN\s+TXT\s/gm)].map(([, name]) => name!);
    },
    async stop() {
      if (server.kill("SIGKILL")) await once(server, "exit");
      rmSync(folder, { recursive: true });
    },
  };
};
