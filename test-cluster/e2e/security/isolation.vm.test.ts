// Policies and confinement in a cluster, with what needs ESP, ipvlan and AppArmor in the kernel.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { allOf, eventually, exec, list, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { scaleTimeout, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const TOOLS = "localhost/tools:1";

describe("two nodes with Debian's kernel", function () {
  this.timeout(scaleTimeout(120_000));
  let cluster: TestCluster;
  const at = (words: string, ...args: string[]): string =>
    tsctl(cluster.node("node1"), ...words.split(" "), ...args).trim();
  const sh = (task: string, script: string): string => exec(cluster, task, "sh", "-c", script).trim();
  const on = (node: string): object => ({
    image: TOOLS,
    deploy: { placement: { constraints: [`node.hostname==${node}`] } },
  });
  const deploy = async (stack: string, definition: object, ...flags: string[]): Promise<void> => {
    const file = join(cluster.layout.dir, `${stack}.json`);
    writeFileSync(file, JSON.stringify(definition));
    at("stack deploy --detach -c", file, ...flags, stack);
    await eventually("all services run", 10_000, () =>
      allOf(list(cluster, "node1", "stack", "services", stack), ({ Replicas }) => Replicas === "1/1"),
    );
  };

  before(async () => {
    // An emulated node misses the usual heartbeats.
    cluster = await startCluster("tswdebian", 253, 2, 1, ["--dispatcher-heartbeat", "2m"]);
  });
  after(() => cluster?.down());

  describe("enforce policies on an encrypted overlay and on ipvlan", () => {
    const SERVE = "busybox httpd -p 80 -h /etc; busybox httpd -p 81 -h /etc; exec sleep infinity";
    const networks = {
      sealed: { driver: "overlay", driver_opts: { encrypted: "" }, enable_ipv6: true },
      lan: {
        driver: "ipvlan",
        driver_opts: { parent: "eth1" },
        enable_ipv6: true,
        ipam: { config: [{ subnet: "10.253.0.0/24" }, { subnet: "fd77:253:1::/64" }] },
      },
    };
    const deployWith = (ofServer?: object, ofFriend?: object, ...flags: string[]): Promise<void> => {
      const both = { networks: Object.keys(networks) };
      const services = {
        server: { ...on("node2"), ...both, command: ["sh", "-c", SERVE], "x-policy": ofServer },
        friend: { ...on("node1"), ...both, "x-policy": ofFriend },
        stranger: { ...on("node1"), ...both },
      };
      return deploy("p", { services, networks }, ...flags);
    };
    /** The server's addresses and virtual IPs on both networks. */
    let addresses: string[];
    let tasks: string;

    /** At each address, the ports in `open` answer, and the others refuse at once. */
    const expectOpen = (client: string, open: readonly number[]): Promise<unknown> => {
      const attempts = addresses.flatMap((address) =>
        [80, 81].map((port) => ({
          url: `http://${address.includes(":") ? `[${address}]` : address}:${port}/passwd`,
          result: open.includes(port) ? "answered" : "refused",
        })),
      );
      const script = `for url in ${attempts.map(({ url }) => `'${url}'`).join(" ")}; do
        case $(timeout 10 busybox wget -qO- "$url" 2>&1) in
          root:*) echo "$url answered" ;; *refused) echo "$url refused" ;; *) echo "$url silent" ;;
        esac
      done`;
      return eventually(`${client} reaches [${open}]`, 5000, () =>
        expect(sh(`p_${client}.1`, script).split("\n")).to.eql(attempts.map(({ url, result }) => `${url} ${result}`)),
      );
    };

    before(async () => {
      await deployWith({ allow_from: [{ from: "friend", ports: [80] }] });
      tasks = at("stack ps -q p");
      const own = sh("p_server.1", "ip -o addr show dev eth0 scope global; ip -o addr show dev eth1 scope global");
      const [{ vips }] = JSON.parse(at("service inspect p_server"));
      addresses = [...own.match(/(?<=inet6? )[^/]+/g)!, ...vips.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6])];
      expect(addresses.filter((address) => /^(10\.253\.|fd77:253:1:)/.test(address)).length).to.be.at.least(2);
      expect(addresses.length).to.be.at.least(6);
    });

    it("at the server, for both families", async () => {
      await expectOpen("friend", [80]);
      await expectOpen("stranger", []);
      expect(cluster.onHost("node2", "ip", "-s", "xfrm", "state")).to.match(/[1-9]\d*\(packets\)/);
    });

    it("after a change, and at the client", async () => {
      await deployWith({ allow_from: [{ from: "stack:p" }] }, { allow_to: [{ to: "server", ports: [81] }] });
      await expectOpen("friend", [81]);
      await expectOpen("stranger", [80, 81]);
    });

    it("until they are removed, and restart no task", async () => {
      await deployWith(undefined, undefined, "--allow-opening");
      await expectOpen("friend", [80, 81]);
      expect(at("stack ps -q p")).to.equal(tasks);
    });
  });

  describe("confine containers with AppArmor", () => {
    const SHOW = "cat /proc/1/attr/current /proc/self/attr/current; head -c4 /etc/group 2>/dev/null || echo denied";
    const CASES = [
      { profile: "tswarm-default", options: [], shown: "tswarm-default (enforce)\ntswarm-default (enforce)\nroot" },
      { profile: "unconfined", options: ["apparmor=unconfined"], shown: "unconfined\nunconfined\nroot" },
      { profile: "own", options: ["apparmor=own"], shown: "own (enforce)\nown (enforce)\ndenied" },
    ];

    before(() => {
      const profile = "profile own flags=(attach_disconnected) { file, signal, deny /etc/group r, }";
      for (const { name } of cluster.layout.nodes)
        cluster.onHost(name, "sh", "-c", `echo '${profile}' | apparmor_parser --replace --skip-cache --quiet`);
    });

    it("from tsctl run", () => {
      for (const { options, shown } of CASES) {
        const flags = options.map((option) => `--security-opt=${option}`);
        expect(at("run --rm --network none", ...flags, TOOLS, "sh", "-c", SHOW)).to.equal(shown);
      }
      const missing = `run --rm --network none --security-opt apparmor=missing ${TOOLS} true`;
      expect(refused(cluster, "node1", ...missing.split(" "))).to.contain('"missing" is not loaded');
    });

    it("from a stack file", async () => {
      const services = CASES.map(({ profile, options }) => [profile, { ...on("node2"), security_opt: options }]);
      await deploy("a", { services: Object.fromEntries(services) });
      for (const { profile, shown } of CASES) expect(sh(`a_${profile}.1`, SHOW)).to.equal(shown);
    });

    it("from the Docker API", () => {
      const socket = join(cluster.node("node1").dir, "run/docker.sock");
      const api = (path: string, body?: object) => {
        const words = ["-sSf", "--unix-socket", socket, ...(body ? ["--json", JSON.stringify(body)] : [])];
        return JSON.parse(cluster.onHost("node1", "curl", ...words, `http://localhost/${path}`) || "{}");
      };
      expect(api("info").SecurityOptions).to.include("name=apparmor");
      for (const { profile, options, shown } of CASES) {
        const HostConfig = { SecurityOpt: options, NetworkMode: "none" };
        expect(api(`containers/create?name=${profile}`, { Image: TOOLS, HostConfig }).Warnings).to.eql([]);
        api(`containers/${profile}/start`, {});
        expect(api(`containers/${profile}/json`).AppArmorProfile).to.equal(profile);
        expect(sh(profile, SHOW)).to.equal(shown);
      }
    });
  });
});
