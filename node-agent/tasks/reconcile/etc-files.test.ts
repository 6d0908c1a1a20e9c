import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { hostname, tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { extraHosts, resolvConfFile } from "#node-agent/containers/runtime/etc-texts.ts";
import {
  changedHosts,
  hostsFile,
  type ResolvConfInput,
  rewriteHosts,
  withLinkLines,
  writeEtcFiles,
} from "#node-agent/tasks/reconcile/etc-files.ts";
import { taskPaths } from "#node-agent/tasks/reconcile/task-files.ts";
import { Task } from "#proto/gen/types.ts";

describe("files in a container's /etc", () => {
  const { attachments } = Task.fromPartial({
    attachments: [{ ipv4: "10.0.0.3/24", ipv6: "fd00::3/64" }, { ipv4: "10.1.0.3/24" }],
  });

  it("hosts: has the present address of each link before the container's own ones", () => {
    const linked = withLinkLines(hostsFile({ hostname: "web", attachments: attachments.slice(1) }), "db", [
      "10.1.0.4\tdb box",
    ]);
    const moved = withLinkLines(linked, "db", ["10.1.0.5\tdb box"]);
    expect(moved.split("\n").slice(-4)).to.deep.equal([
      "ff02::2\tip6-allrouters",
      "10.1.0.5\tdb box",
      "10.1.0.3\tweb",
      "",
    ]);
  });

  it("hosts: has loopback names, and the hostname for each address", () => {
    expect(hostsFile({ hostname: "web", attachments }).split("\n")).to.deep.equal([
      "127.0.0.1\tlocalhost",
      "::1\tlocalhost ip6-localhost ip6-loopback",
      "fe00::\tip6-localnet",
      "ff00::\tip6-mcastprefix",
      "ff02::1\tip6-allnodes",
      "ff02::2\tip6-allrouters",
      "10.0.0.3\tweb",
      "fd00::3\tweb",
      "10.1.0.3\tweb",
      "",
    ]);
    expect(hostsFile({ hostname: "a.example.org", attachments })).to.include("10.0.0.3\ta.example.org a\n");
  });

  it("hosts: has the domain name, which is no part of the hostname", () => {
    const dir = mkdtempSync(join(tmpdir(), "tswarm-etc-"));
    const paths = taskPaths(dir, "t1");
    mkdirSync(paths.dir);
    const container = { hostname: "mail", sysctls: { "kernel.domainname": "example.org" } };
    const task = Task.fromPartial({ attachments, spec: { container } });
    writeEtcFiles({ task, netns: { path: "" }, paths, hostGateway: "" });
    const [hosts, hostname] = [paths.hosts, paths.hostname].map((path) => readFileSync(path, "utf8"));
    rmSync(dir, { recursive: true });
    expect(hosts).to.include("10.0.0.3\tmail.example.org mail\n");
    expect(hostname).to.equal("mail\n");
  });

  it("hosts: updates only the lines with own addresses when networks change, and keeps the container's changes", () => {
    const file = `${hostsFile({ hostname: "web", attachments })}192.0.2.1\tdb\n# mine\n10.0.0.3 other\n`;
    const later = Task.fromPartial({ attachments: [{ ipv4: "10.1.0.3/24" }, { ipv4: "10.2.0.3/24" }] }).attachments;
    const changed = changedHosts(file, "web", attachments, later);
    expect(changed).to.equal(
      `${hostsFile({ hostname: "web", attachments: [attachments[1]!] })}192.0.2.1\tdb\n# mine\n10.0.0.3 other\n10.2.0.3\tweb\n`,
    );
    expect(changedHosts(changed, "web", attachments, later)).to.equal(changed);
  });

  it("hosts: has the user's entries, and replaces host-gateway by the node's address", () => {
    const hosts = ["db:192.0.2.1", "six:2001:db8::1", "seven:[2001:db8::2]", "node:host-gateway"];
    expect(extraHosts(hosts, "192.0.2.9")).to.equal(
      "192.0.2.1\tdb\n2001:db8::1\tsix\n2001:db8::2\tseven\n192.0.2.9\tnode\n",
    );
  });

  const host =
    "# x\nnameserver 127.0.0.53\nnameserver 192.0.2.53\nsearch corp.test\noptions ndots:3 timeout:1\noptions edns0\n";
  const none: ResolvConfInput = { network: "clusterDns", dns: [], search: [], options: [], host };
  for (const [what, input, expected] of [
    [
      "inherits the host's search domains and options",
      {},
      ["nameserver 127.0.0.11", "search corp.test", "options timeout:1 edns0 ndots:0"],
    ],
    [
      "prefers the user's settings",
      { search: ["a", "b"], options: ["ndots:2"] },
      ["nameserver 127.0.0.11", "search a b", "options ndots:2"],
    ],
    ['has no search domains with "."', { search: ["."] }, ["nameserver 127.0.0.11", "options timeout:1 edns0 ndots:0"]],
    ["works without a file on the host", { host: "" }, ["nameserver 127.0.0.11", "options ndots:0"]],
    [
      "omits nameservers on the host's loopback interface without a network",
      { network: "none" },
      ["nameserver 192.0.2.53", "search corp.test", "options ndots:3 timeout:1 edns0"],
    ],
    [
      "replaces only the user's settings with host networking",
      { network: "host", dns: ["192.0.2.1"] },
      ["nameserver 192.0.2.1", "search corp.test", "options ndots:3 timeout:1 edns0"],
    ],
  ] as [string, Partial<ResolvConfInput>, string[]][])
    it(`resolv.conf: ${what}`, () => {
      const lines = resolvConfFile({ ...none, ...input }).split("\n");
      expect(lines.filter((l) => l !== "" && !l.startsWith("#"))).to.deep.equal(expected);
    });

  it("resolv.conf: equals the host's with host networking, and otherwise names the external nameservers in a comment", () => {
    expect(resolvConfFile({ ...none, network: "host" })).to.equal(host);
    expect(resolvConfFile(none)).to.match(/^# .*: 127\.0\.0\.53 192\.0\.2\.53$/m);
    expect(resolvConfFile({ ...none, dns: ["192.0.2.1"] })).to.match(/^# .*: 192\.0\.2\.1$/m);
  });

  it("writes all files for each kind of network", () => {
    const dir = mkdtempSync(join(tmpdir(), "tswarm-etc-"));
    try {
      const task = Task.fromPartial({
        id: "abcdefghijklmnop",
        attachments,
        spec: { container: { hosts: ["n:host-gateway"] } },
      });
      const paths = taskPaths(dir, task.id);
      mkdirSync(paths.dir);
      const written = (netns: "host" | { path: string }, of = task) => {
        writeEtcFiles({ task: of, netns, paths, hostGateway: "192.0.2.9" });
        return [paths.hosts, paths.hostname, paths.resolvConf].map((path) => readFileSync(path, "utf8")) as [
          string,
          string,
          string,
        ];
      };
      const [hosts, name, resolvConf] = written({ path: "/n" });
      expect(hosts).to.match(/10\.1\.0\.3\tabcdefghijkl\n192\.0\.2\.9\tn\n$/);
      expect(name).to.equal("abcdefghijkl\n");
      expect(resolvConf).to.include("\nnameserver 127.0.0.11\n");
      const onHost = written("host");
      expect(onHost[0]).to.equal(`${readFileSync("/etc/hosts", "utf8")}192.0.2.9\tn\n`);
      expect(onHost[1]).to.equal(`${hostname()}\n`);
      expect(onHost[2]).to.equal(readFileSync("/etc/resolv.conf", "utf8"));
      const withoutNetwork = written({ path: "/n" }, { ...task, attachments: [] });
      expect(withoutNetwork[0]).to.match(/ip6-allrouters\n192/);
      expect(withoutNetwork[2]).to.not.include("127.0.0.11");
    } finally {
      rmSync(dir, { recursive: true });
    }
  });

  it("hosts: are not updated if the container has filled the file", () => {
    const dir = mkdtempSync(join(tmpdir(), "tswarm-etc-"));
    const paths = taskPaths(dir, "t1");
    mkdirSync(paths.dir);
    writeFileSync(paths.hosts, "\n".repeat(2 << 20));
    const task = Task.fromPartial({ id: "t1", spec: { container: {} } });
    expect(() => rewriteHosts(paths, task, { ...task, attachments })).to.throw("has 2097152 bytes");
    rmSync(dir, { recursive: true });
  });
});
