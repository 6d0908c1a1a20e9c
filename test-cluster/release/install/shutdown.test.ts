// Restarts the agent, and reboots and powers off a Debian with systemd. It is the only manager of its cluster, and locked after a boot.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { run, sleep } from "#test-cluster/harness/namespaces/system.ts";
import { writePackage } from "#tsctl/deb/write-package.ts";
import { type DebianMachine, startDebianMachine } from "./debian-machine.ts";
import { SUITES, type Suite } from "./debian-system.ts";

const BUSYBOX = "localhost/busybox:1";
/** The address that QEMU gives the machine. */
const ADDRESS = "10.0.2.15";

/** The program of all containers. It needs a part of its grace period. */
const PROGRAM = `trap 'sleep 2; echo "$1 stopped" >>/out/log; exit' TERM
echo "$1 started" >>/out/log
while :; do sleep 9999 & wait; done`;
const HOOK = `ping -c 1 -W 5 tasks.db && ping -c 1 -W 5 ${ADDRESS} && echo "web hook has network" >>/out/log`;

const STACK = `
services:
  db:
    image: ${BUSYBOX}
    command: [sh, /out/program, db]
    volumes: ["/srv/out:/out"]
  web:
    image: ${BUSYBOX}
    command: [sh, /out/program, web]
    volumes: ["/srv/out:/out"]
    depends_on: [db]
    stop_grace_period: 60s
    pre_stop:
      - command: [sh, /out/hook]
`;

const testOn = (suite: Suite) => (): void => {
  let dir: string;
  let machine: DebianMachine;
  let unlockKey: string;

  const write = (path: string, text: string): string => machine.sh(`cat >${path} <<'END'\n${text}\nEND`);
  const linesOf = (text: string): string[] => text.split(/\r?\n/).filter((line) => line !== "");
  const log = (): string[] => linesOf(machine.sh("cat /srv/out/log"));
  const named = (event: string, lines: readonly string[]): string[] =>
    lines.flatMap((line) => (line.endsWith(` ${event}`) ? line.split(" ", 1) : [])).sort();
  const until = (what: string, ask: () => boolean): Promise<boolean> =>
    eventually(what, 45_000, async () => {
      // Each SSH connection takes CPU time from the emulated machine.
      await sleep(3_000);
      return ask();
    });
  const expectOrder = (lines: readonly string[]): void => {
    const ofStack = lines.filter((line) => /^(web|db) (hook|stopped)/.test(line));
    expect(ofStack).to.deep.equal(["web hook has network", "web stopped", "db stopped"]);
  };

  before(async () => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-shutdown-"));
    const debFile = await writePackage(ROOT, "amd64", dir);
    const { archive } = (await ensureImages()).images.find(({ name }) => name === BUSYBOX)!;
    machine = await startDebianMachine(suite);
    run("scp", ["-F", machine.sshConfig, debFile, "root@machine:/root/tswarm.deb"]);
    run("scp", ["-F", machine.sshConfig, archive, "root@machine:/root/image.tar"]);
    machine.sh("dpkg -i /root/tswarm.deb && mkdir /srv/out");
    write("/srv/out/program", PROGRAM);
    write("/srv/out/hook", HOOK);
    write("/root/stack.yaml", STACK);
    await until("the agent answers", () => machine.sh("tsctl info") !== "");
    machine.sh(`tsctl cluster init --advertise-addr ${ADDRESS} && tsctl image load -i /root/image.tar`);
    machine.sh("tsctl stack deploy -c /root/stack.yaml app");
    for (const policy of ["no", "unless-stopped"])
      machine.sh(`tsctl run -d --restart ${policy} -v /srv/out:/out ${BUSYBOX} sh /out/program ${policy}`);
    await until("all containers run", () => log().length === 4);
  });
  afterEach(function () {
    if (this.currentTest?.state === "failed")
      console.log(machine.sh("journalctl -u tswarm-agent -n 120 -o cat; cat /srv/out/log"));
  });
  after(async () => {
    await machine?.stop();
    rmSync(dir, { recursive: true, force: true });
  });

  it("stops no container when the agent is restarted", async () => {
    const before = machine.sh("pgrep -x sleep");
    machine.sh("systemctl restart tswarm-agent");
    await until("the manager answers", () => machine.sh("tsctl node ls").includes("Ready"));
    expect(machine.sh("pgrep -x sleep")).to.equal(before);
    expect(log()).to.have.length(4);
  });

  it("stops the containers in order for a reboot, and starts them again while it is locked", async () => {
    unlockKey = /TSWKEY-\S+/.exec(machine.sh("tsctl cluster update --autolock=true && : >/srv/out/log"))![0];
    await machine.reboot();
    await until("the containers run again", () => named("started", log()).length >= 3);
    expect(JSON.parse(machine.sh("tsctl info --format json")).state).to.equal("locked");
    const lines = log();
    expectOrder(lines);
    expect(named("stopped", lines)).to.deep.equal(["db", "no", "unless-stopped", "web"]);
    expect(named("started", lines)).to.deep.equal(["db", "unless-stopped", "web"]);
  });

  it("takes new tasks after the reboot, and keeps those that run", async () => {
    machine.sh(`: >/srv/out/log && echo ${unlockKey} | tsctl cluster unlock`);
    await until("the manager answers", () => machine.sh("tsctl node ls").includes("Ready"));
    machine.sh(
      `tsctl service create -d --name new --mount type=bind,source=/srv/out,target=/out ${BUSYBOX} sh /out/program new`,
    );
    await until("the task runs", () => log().length > 0);
    expect(log()).to.deep.equal(["new started"]);
  });

  it("stops the containers in order for a poweroff", async () => {
    // This unit is stopped after the agent.
    const show = "-p Before=tswarm-agent.service -p RemainAfterExit=yes -p 'ExecStop=/bin/cp /srv/out/log /dev/ttyS0'";
    machine.sh(`systemd-run --quiet ${show} true`);
    const lines = linesOf(await machine.powerOff());
    expectOrder(lines);
    expect(lines).to.include.members(["new stopped", "unless-stopped stopped"]);
  });
};

for (const suite of SUITES) describe(`shutdowns of Debian ${suite} with systemd`, testOn(suite));
