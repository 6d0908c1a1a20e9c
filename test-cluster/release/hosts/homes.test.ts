// The grid on nodes behind NAT routers. Select a case with -g.
import { expect } from "chai";
import { eventually, exec, list, tsctl } from "#test-cluster/e2e/fixture.ts";
import { describeHosts } from "#test-cluster/release/hosts/describe-hosts.ts";
import { routerOf, runAt } from "#test-cluster/release/hosts/outside.ts";
import { firewalld, ufw } from "#test-cluster/release/hosts/profiles.ts";

const CURL = ["curl", "-fsSm3", "--noproxy", "*"];

const features = (path) => ({
  name: "features",
  lastTest: {
    title: `serves a route, enforces a policy and moves a volume, with the path "${path}" between the workers`,
    async run([server]) {
      const { cluster } = server;
      const at = (line) => tsctl(server, ...line.split(" "));
      const between = list(cluster, "node1", "net", "tunnels").find(({ From, To }) => From + To === "node2node3");
      expect(between.Path).to.equal(path);

      const create = (name, node, rest) =>
        at(`service create --name ${name} --network back --constraint node.hostname${node} ${rest}`);
      at("network create back");
      for (const name of ["friend", "stranger"]) create(name, "==node2", "localhost/tools:1 sleep infinity");
      create("shop", "==node3", "-p shop.test:80/http --allow-from friend --allow-from system:proxy localhost/web:1");
      await eventually("the route answers", 10_000, () =>
        runAt(routerOf(cluster), ...CURL, "-HHost: shop.test", server.ipv4),
      );
      exec(cluster, "friend.1", ...CURL, "shop");
      expect(() => exec(cluster, "stranger.1", ...CURL, "shop")).to.throw(/curl: \((7|28)\)/);

      create("db", "!=node1", "--mount source=data,target=/data localhost/busybox:1 sleep infinity");
      const sum = exec(cluster, "db.1", "sh", "-c", "head -c 5000000 /dev/urandom >/data/file; md5sum /data/file");
      const target = list(cluster, "node1", "service", "ps", "db")[0].Node === "node2" ? "node3" : "node2";
      at(`volume move data --to ${target}`);
      expect(list(cluster, "node1", "service", "ps", "db")[0].Node).to.equal(target);
      expect(exec(cluster, "db.1", "md5sum", "/data/file")).to.equal(sum);
    },
  },
});

const describeHomes = (title, homes, path, { initFlags = [], profiles = [[], [], []] } = {}) =>
  describeHosts(`nodes with tunnels: ${title}`, {
    name: "tswhomes",
    number: 230,
    locations: ["server", ...homes],
    initFlags,
    profiles: profiles.with(0, [...profiles[0], features(path)]),
  });

const [A, B] = [{ site: "a" }, { site: "b" }];
const initFlags = ["--tunnel"];

describeHomes("two homes with the same subnet, and a server without a tunnel", [A, B], "relay node1");
describeHomes("two nodes behind one router", [A, A], "direct", { initFlags });
describeHomes(
  "a router that randomises ports and forgets them, a link with an MTU of 1492, and firewalls",
  [
    { ...A, isStrict: true },
    { ...B, mtu: 1492 },
  ],
  "relay node1",
  { initFlags, profiles: [[ufw], [firewalld], []] },
);
