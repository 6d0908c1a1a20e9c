// Users on a real cluster: the pipelines of the guide, what a deployer can try with ordinary commands, and SSH without sudo.
import { spawn, spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { parse } from "yaml";
import { eventually, list, ROOT, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { restart } from "#test-cluster/faults/nemesis/inflict.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { startEtcd } from "#test-cluster/harness/namespaces/etcd.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { hostOf, installPackages } from "#test-cluster/release/hosts/host.ts";

const GUIDE = readFileSync(join(ROOT, "docs/guides/pipelines.md"), "utf8");
const blocksOf = (language) =>
  [...GUIDE.matchAll(new RegExp(`\`\`\`${language}\\n(.*?)\`\`\``, "gs"))].map(([, text]) => text);
const [COMPOSE, GITHUB, GITLAB] = blocksOf("yaml");

const DOCKERFILE =
  'FROM localhost/busybox:1\nRUN mkdir /www && echo hello > /www/index.html\nSTOPSIGNAL SIGKILL\nCMD ["httpd", "-f", "-p", "8080", "-h", "/www"]\n';

const QUICK = "stop_grace_period: 0s, deploy: { update_config: { monitor: 100ms } }";
const SLEEP = `image: localhost/busybox:1, command: sleep infinity, ${QUICK}`;
const SHARED = "shared: { external: true }";

const PREPARE_SSHD = `mkdir -p /run/sshd /run/tswarm
cp "$1.manager" /run/tswarm/tswarm.sock.manager
ln -sf "$2" /usr/bin/tsctl
grep -q ^sshd: /etc/passwd || echo sshd:x:990:65534::/run/sshd:/bin/false >>/etc/passwd
echo 'sam:*:4321:65534::/:/bin/sh' >>/etc/passwd
cd /run
for key in host_key user_key; do ssh-keygen -q -t ed25519 -N "" -f $key; done
echo "127.0.0.1 $(cat host_key.pub)" >known_hosts
printf '%s\\n' "ListenAddress 127.0.0.1" "HostKey /run/host_key" "AuthorizedKeysFile /run/user_key.pub" "StrictModes no" >sshd_config
printf '%s\\n' "IdentityFile /run/user_key" "IdentityAgent none" "UserKnownHostsFile /run/known_hosts" "BatchMode yes" >ssh_config
printf '#!/bin/sh\\nexec /usr/bin/ssh -F /run/ssh_config "$@"' >"$3/ssh"
chmod +x "$3/ssh"`;

describe("users", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  let dir = "";
  const tokens: Record<string, string> = {};
  const at = (line, node = "node1") => tsctl(cluster.node(node), ...line.split(" "));
  const address = (node) => cluster.node(node).ipv4;

  /** Starts a script on the host of a node, as a runner would. The first address is that of a follower. */
  const start = (user, script, env = {}, node = "node3") => {
    const [program, ...args] = cluster.command(node, "sh", "-ec", `cd ${dir}; ${script}`);
    const variables = {
      PATH: `${dir}:${join(ROOT, "bin")}:${process.env.PATH}`,
      TSWARM_CONFIG: join(dir, "contexts.json"),
      TSWARM_HOST: `${address("node2")}:2377,${address("node1")}:2377`,
      TSWARM_TOKEN: tokens[user],
    };
    const child = spawn(program, args, {
      env: { ...process.env, ...variables, ...env },
      stdio: ["ignore", "pipe", "pipe"],
    });
    const result = { text: "", ended: new Promise((resolve) => child.on("close", resolve)) };
    for (const output of [child.stdout, child.stderr])
      output.on("data", (data) => {
        result.text += data;
      });
    return result;
  };
  const run = async (code, ...args) => {
    const result = start(...args);
    expect(await result.ended, `${args[1]}\n${result.text}`).to.equal(code);
    for (const token of Object.values(tokens)) expect(result.text).not.to.include(token);
    return result.text;
  };
  const as = (...args) => run(0, ...args);
  const refusedTo = (...args) => run(1, ...args);
  const file = (name, text) => {
    writeFileSync(join(dir, name), text);
    return join(dir, name);
  };
  const page = (host) =>
    cluster.onHost(
      "node3",
      "curl",
      "-sSkm5",
      "--noproxy",
      "*",
      "--resolve",
      `${host}:443:${address("node1")}`,
      `https://${host}/`,
    );

  /** Runs `action` while the nodes find this address for the host. */
  const pointing = async (host, to, action) => {
    const onNodes = (...command) => ["node1", "node2", "node3"].map((node) => cluster.onHost(node, ...command));
    onNodes("mount", "--bind", file("hosts", `${to} ${host}\n`), "/etc/hosts");
    return action().finally(() => onNodes("umount", "/etc/hosts"));
  };

  before(async () => {
    await findCluster("tswusers")?.down();
    cluster = await createCluster({ name: "tswusers", number: 179, nodes: 3, images: await usualArchives() });
    await installPackages(hostOf(cluster, "node1"), ["openssh-server", "libwrap0"]);
    await formCluster(cluster, 3);
    dir = join(cluster.layout.dir, "pipeline");
    mkdirSync(dir);
    // This cluster has no ACME authority.
    file("compose.yaml", COMPOSE.replace("port: 8080", "port: 8080, issuer: local"));
    file("Dockerfile", DOCKERFILE);
    for (const line of blocksOf("sh")[0].trim().split("\n"))
      tokens[line.split(" ")[3]] = at(line.replace("tsctl ", "").replaceAll("'", "")).trim();
    at("network create --driver overlay shared");
    const billing = `services:
  db: { ${SLEEP}, volumes: ["data:/data"], networks: [default, shared] }
volumes: { data: {} }
networks: { ${SHARED} }`;
    at(`stack deploy -c ${file("billing.yaml", billing)} billing`);
    at(`service create --name outsider --network shared localhost/busybox:1 sleep infinity`);
  });
  after(() => cluster?.down());

  it("can't build on an image of the nodes without a grant", async () => {
    const text = await refusedTo("ci", "HOST=shop.example.com tsctl stack deploy --build shop");
    expect(text).to.include("--allow-image localhost/busybox:1");
    for (const user of ["ci", "previews"]) at(`user update ${user} --allow-image localhost/busybox:1`);
  });

  const ofGitHub = (job) => parse(GITHUB).jobs[job].steps.at(-1).run;
  const ofGitLab = (job) => parse(GITLAB)[job].script.join("\n");
  for (const [name, scriptOf, number] of [
    ["GitHub Actions", ofGitHub, "7"],
    ["GitLab", ofGitLab, "8"],
  ])
    it(`deploy production and a preview with the pipeline for ${name}`, async () => {
      const env = { NUMBER: number, CI_MERGE_REQUEST_IID: number };
      await as("ci", scriptOf("production"));
      await as("previews", scriptOf("preview"), env);
      for (const host of ["shop.example.com", `${number}.preview.example.com`]) expect(page(host)).to.equal("hello\n");
      await refusedTo("previews", scriptOf("production"));
      await as("previews", scriptOf("remove-preview"), env);
      expect(list(cluster, "node1", "stack", "ls").map(({ Name }) => Name)).to.deep.equal(["billing", "shop"]);
    });

  it("test and examine their route", async () => {
    const tests =
      'x-tests: [{ from: outside, to: "https://shop.example.com/", http_status: 200 }, { from: web, to: "http://shop.example.com/", http_status: 308 }]';
    const deploy = `tsctl stack deploy -c compose.yaml -c ${file("tests.yaml", tests)} --build --test shop`;
    await as("ci", deploy, { HOST: "shop.example.com" });
    const why = () => as("ci", "tsctl net why outside https://shop.example.com");
    expect(await pointing("shop.example.com", address("node1"), why))
      .to.include("(node1)")
      .and.not.to.include("former server");
    expect(await pointing("shop.example.com", "203.0.113.9", why)).to.include("former server");
  });

  it("learn why their route fails", async () => {
    const wrong = file("wrong.yaml", readFileSync(join(dir, "compose.yaml"), "utf8").replace("8080", "8081"));
    await start("previews", `HOST=9.preview.example.com tsctl stack deploy -c ${wrong} --build preview-9`).ended;
    const why = () => refusedTo("previews", "tsctl net why outside https://9.preview.example.com");
    expect(await pointing("9.preview.example.com", address("node1"), why)).to.include(
      "listens on port 8081/tcp, only on 8080",
    );
    await as("previews", "tsctl stack rm preview-9");
  });

  it("are shown with what they did", async () => {
    const [events, users] = blocksOf("sh")[1]
      .trim()
      .split("\n")
      .map((line) => at(line.replace("tsctl ", "")));
    expect(events).to.match(new RegExp(`service create shop_web.*by ci from ${address("node3")}`));
    expect(events).to.include("user build ci: shop-web:latest");
    expect(users).to.match(/ci +deployer +shop +2 +expires in/);
    expect(at("describe service shop_web")).to.include("by ci from");
    expect(at("events --filter event=refuse")).to.include("user refuse previews: PlanStack");
    expect(at("whoami --format {{.Name}}")).to.equal("root\n");
  });

  it("operate their stack, and see nothing of others", async () => {
    const stack = `services:
  web: { build: ., ${QUICK}, networks: [default] }
  db: { ${SLEEP}, volumes: ["data:/data"], secrets: [password], networks: [default, shared] }
secrets: { password: { file: password } }
volumes: { data: {} }
networks: { ${SHARED} }`;
    file("shop.yaml", stack);
    file("password", "one");
    const deploy = "tsctl stack deploy -c shop.yaml --build shop";
    expect(await refusedTo("ci", deploy)).to.match(/services\.db\.networks\[1\], line 3.*--allow-network shared/);
    at("user update ci --allow-network shared");
    const seen = await as(
      "ci",
      `${deploy}
      tsctl stack plan -c shop.yaml shop
      tsctl service scale shop_web=2
      echo two | tsctl secret rotate shop_password -
      tsctl exec shop_db sh -c 'cp /run/secrets/password /data/saved'
      tsctl volume backup -o data.tar shop_data
      tsctl service run shop_db cat /data/saved
      tsctl service update --env-add A=1 shop_web
      tsctl service rollback shop_web
      tsctl net why shop_db.1 web:8080
      tsctl service logs shop_web; tsctl top shop_db.1
      for what in service network secret volume stack node route; do tsctl $what ls; done
      tsctl whoami; tsctl ps; tsctl status; tsctl events; tsctl describe service shop_db; tsctl version
      tsctl node inspect node1 node2 node3; tsctl network inspect shared; tsctl stats --no-stream`,
    );
    expect(seen)
      .to.include("two\n")
      .and.not.to.match(/billing|outsider/);
  });

  it("restore their volume, and remove the files that this has replaced", async () => {
    at(`secret create restic ${file("restic.env", "RESTIC_PASSWORD=words\n")}`);
    mkdirSync(join(dir, "repository"));
    at(`cluster update --backup-repository ${join(dir, "repository")} --backup-secret restic`);
    await as("ci", "tsctl backup now shop_data; tsctl service scale shop_db=0");
    const [remove] = /tsctl volume rm replaced-\S+/.exec(
      await as("ci", "tsctl volume restore --snapshot latest shop_data"),
    );
    await as("ci", `${remove}; tsctl service scale shop_db=1`);
    expect(at("events --filter user=ci")).to.include("restore volume shop_data from snapshot latest");
  });

  it("don't take the name of another stack's service on a shared network", () => {
    const addressOf = (from, name) => at(`exec ${from} nslookup -type=a ${name}.`).match(/^Address: (\S+)$/gm);
    expect(addressOf("outsider.1", "db")).to.deep.equal(addressOf("outsider.1", "billing_db"));
    expect(addressOf("outsider.1", "shop_db")).to.have.length(1);
  });

  it("are refused when they reach for a node or another stack", async () => {
    const create = "tsctl service create --name shop_x --label com.docker.stack.namespace=shop --network shop_default";
    at(`volume create --opt type=none --opt o=bind --opt device=${dir} shop_host`);
    await eventually("the node has reported the volume", 30_000, () => at("node inspect node1").includes("shop_host"));
    for (const [command, words] of [
      [`${create} --mount src=shop_host,dst=/host localhost/busybox:1`, "--allow-volume shop_host"],
      ["tsctl exec billing_db.1 id", "--stack-add billing"],
      ["tsctl service logs billing_db", "--stack-add billing"],
      ["tsctl stack rm billing", "--stack-add billing"],
      ["tsctl volume backup -o stolen.tar billing_data", "volume"],
      [`${create} --mount type=bind,src=/,dst=/host localhost/busybox:1`, "--allow-bind /"],
      [`${create} --cap-add SYS_ADMIN localhost/busybox:1`, "--allow-cap SYS_ADMIN"],
      [`${create} localhost/tools:1`, "--allow-image localhost/tools:1"],
      ["tsctl build -t localhost/busybox:1 .", "may not build"],
      ["tsctl image save -o stolen.tar localhost/tools:1", "role admin"],
      ["tsctl cluster join-token manager", "role admin"],
      ["tsctl cluster backup stolen.backup", "role admin"],
      ["tsctl user update ci --role admin", "role admin"],
    ])
      expect(await refusedTo("ci", command), command).to.include(words);
  });

  it("build neither on the node's network, nor with the cache of others", async () => {
    const answer = file("answer", "HTTP/1.0 200 OK\r\n\r\nlocal");
    const serve = (node, address) =>
      hostOf(cluster, node).start(
        ["socat", `TCP-LISTEN:7001,bind=${address},fork`, `SYSTEM:sed /^.$/q >&2; cat ${answer}`],
        "socat.log",
      );
    const outside = cluster.node("node1").ipv4;
    serve("node2", "127.0.0.1");
    serve("node1", outside);
    const build = (user, steps) => {
      file("Other", `FROM localhost/busybox:1\n${steps}\n`);
      return [user, "tsctl build -f Other -t shop-other ."];
    };
    tokens.boss = at("user create boss --role admin").trim();
    const cache = "RUN --mount=type=cache,target=/cache";
    await as(...build("boss", `ADD http://127.0.0.1:7001/a /a\n${cache} cp /a /cache/a`));
    for (const step of [
      "ADD http://127.0.0.1:7001/a /a",
      "RUN --network=host wget -qO- http://127.0.0.1:7001/",
      `${cache} cat /cache/a`,
    ])
      await refusedTo(...build("ci", step));
    await as(...build("ci", `ADD http://${outside}:7001/a /a\nRUN grep local /a`));
    await as(...build("ci", `${cache} nslookup localhost. || test -s /etc/resolv.conf`));
  });

  it("connect through SSH without sudo, with a context", async () => {
    const host = hostOf(cluster, "node1");
    await host.sh(PREPARE_SSHD, host.socket, join(ROOT, "bin/tsctl"), dir);
    host.start(["/usr/sbin/sshd", "-De", "-f", "/run/sshd_config"], "sshd.log");
    await eventually("sshd answers", 10_000, () => host.sh(`${dir}/ssh sam@127.0.0.1 true`));
    tokens.sam = at("user create sam --role viewer --stack shop").trim();
    file("token", `${tokens.sam}\r\n`);
    const script = `unset TSWARM_HOST TSWARM_TOKEN
      tsctl context create --host ssh://sam@127.0.0.1 --token-file token prod
      tsctl context inspect prod; tsctl -c prod whoami; tsctl -c prod service inspect shop_db`;
    expect(await as("sam", script, {}, "node1"))
      .to.match(/Name: +sam/)
      .and.to.include("(hidden)");
    expect(await refusedTo("sam", "tsctl service rm shop_db", { TSWARM_HOST: host.socket }, "node1")).to.include(
      "role deployer",
    );
  });

  it("get no token back in an error, and send none to another cluster", async () => {
    await refusedTo("boss", "tsctl user rm $TSWARM_TOKEN");
    const foreign = tokens.ci.replace(/[0-9a-f]{64}/, "0".repeat(64));
    expect(await refusedTo("ci", "tsctl ps", { TSWARM_TOKEN: foreign })).to.include("another cluster");
    expect(await refusedTo("ci", "tsctl ps", { TSWARM_TOKEN: "" })).to.include("it is empty");
    for (const { dir: folder } of cluster.layout.nodes)
      for (const token of Object.values(tokens))
        expect(readFileSync(join(folder, "agent.log"), "utf8")).not.to.include(token.slice(-25));
  });

  it("lose a running command when their token is replaced", async () => {
    const shell = start("ci", "tsctl exec shop_db sh -c 'echo inside; sleep 600'");
    const forward = start("ci", "tsctl port-forward shop_web 7002:8080");
    await eventually("the commands run", 30_000, () =>
      expect(shell.text + forward.text).to.match(/inside.*Forwarding/s),
    );
    const former = tokens.ci;
    tokens.ci = at("user rotate ci").trim();
    expect(await shell.ended).not.to.equal(0);
    await start("ci", "curl -m 5 --noproxy '*' http://127.0.0.1:7002/").ended;
    expect(await forward.ended, forward.text).to.equal(1);
    expect(await refusedTo("ci", "tsctl ps", { TSWARM_TOKEN: former })).to.include("no user has it");
  });

  it("need new tokens after a rotation of the CA", async () => {
    at("cluster ca --rotate --quiet");
    expect(at("user ls")).to.include("of a former CA");
    expect(await refusedTo("ci", "tsctl ps")).to.include("tsctl user rotate");
    tokens.ci = at("user rotate ci").trim();
    await as("ci", "tsctl ps");
  });

  it("deploy while the first of their managers is down", async () => {
    await cluster.kill("node2");
    await eventually("another manager answers", 60_000, () =>
      as("ci", "tsctl service update --detach --label-add a=b shop_web"),
    );
  });
});

describe("users in a backup", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  after(() => cluster?.down());

  it("keep their tokens and grants in the embedded log and in etcd, also over a restart", async () => {
    cluster = await startCluster("tswusers2", 181, 1, 1, [], { datastore: "embedded" });
    const node = cluster.node("node1");
    const at = (line, ...args) => tsctl(node, ...line.split(" "), ...args);
    const token = at("user create ci --role deployer --stack shop --allow-port 8080").trim();
    const asUser = (line) => {
      const [program, ...args] = cluster.command(
        "node1",
        join(ROOT, "bin/tsctl"),
        "--host",
        node.socket,
        ...line.split(" "),
      );
      const { stdout, stderr } = spawnSync(program, args, {
        env: { ...process.env, TSWARM_TOKEN: token },
        encoding: "utf8",
      });
      return stdout + stderr;
    };
    const isKept = () =>
      eventually("the token works", 60_000, () => expect(asUser("whoami")).to.include("--allow-port 8080"));
    const backup = join(cluster.layout.dir, "users.backup");
    at("cluster backup", backup);
    for (const [i, flags] of [[], (await startEtcd(cluster)).flags].entries()) {
      at("user rm ci");
      at("cluster restore --in-place", backup, ...flags);
      await isKept();
      expect(asUser(`stack rm other${i}`)).to.include("is not in the stacks of user ci");
      await cluster.kill("node1");
      await restart(cluster, "node1");
      await isKept();
      expect(at("events --filter event=refuse")).to.include(`stack other${i}`);
    }
  });
});
