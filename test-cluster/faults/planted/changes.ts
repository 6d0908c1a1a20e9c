// The changes of which planted faults consist. `place` is as in `runIn`.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { ask, containerOf, runIn, TOOLS, WEB } from "#test-cluster/faults/planted/site.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { cgroupProcesses } from "#test-cluster/harness/namespaces/system.ts";

export type Undo = () => unknown;
export type Change = (site: TestCluster) => Undo | Promise<Undo>;

const words = (text: string): string[] => text.split(" ").filter((word) => word !== "");

export const script =
  (place: string, change: string, undo = ":"): Change =>
  (site) => {
    runIn(site, place, change);
    return () => runIn(site, place, undo);
  };

/** A chain `c` in the table `planted`. `head` follows the word `type`. */
export const chain = (place: string, family: string, head: string, rules: string): Change =>
  script(
    place,
    `nft "table ${family} planted { chain c { type ${head}; ${rules}; }; }"`,
    `nft delete table ${family} planted`,
  );

export const filter = (place: string, hook: string, rules: string): Change =>
  chain(place, place === "switch" ? "bridge" : "inet", `filter hook ${hook} priority -5`, rules);

export const iptables = (place: string, rule: string, program = "iptables-nft"): Change =>
  script(place, `${program} -I ${rule}`, `${program} -D ${rule}`);

/** `kind`: as in `ip KIND add`. */
export const ip = (place: string, kind: string, what: string): Change =>
  script(place, `ip ${kind} add ${what}`, `ip ${kind} del ${what}`);

export const qdisc = (place: string, link: string, what: string): Change =>
  script(place, `tc qdisc add dev ${link} root ${what}`, `tc qdisc del dev ${link} root`);

export const sysctl =
  (place: string, name: string, value: string): Change =>
  (site) => {
    const before = runIn(site, place, `sysctl -n ${name}`).trim();
    return script(place, `sysctl -qw "${name}=${value}"`, `sysctl -qw "${name}=${before}"`)(site);
  };

/** Two commands of `tsctl`. */
export const command =
  (change: string, undo: string): Change =>
  (site) => {
    ask(site, ...words(change));
    return () => ask(site, ...words(undo));
  };

export const injected =
  (flags: string): Change =>
  (site) => {
    const id = ask(site, ...words(`net fault add --for 2m ${flags}`)).trim();
    return () => ask(site, "net", "fault", "rm", id);
  };

/** The network `lab`. */
export const network =
  (flags: string): Change =>
  (site) => {
    ask(site, ...words(`network create --attachable ${flags} lab`));
    return () => eventually("the network is removed", 5_000, () => ask(site, "network", "rm", "lab"));
  };

/** The service `svc`. */
export const service = (flags: string): Change => command(`service create --name svc ${flags}`, "service rm svc");

/** Waits for a state of the service `svc`. */
export const taskState =
  (state: RegExp): Change =>
  async (site) => {
    await eventually(`svc is ${state}`, 10_000, () => state.test(ask(site, "service", "ps", "--no-trunc", "svc")));
    return () => {};
  };

/** The standalone container `app` on node1. */
export const app = (flags = "--network n_front"): Change =>
  command(`run -d --name app --node node1 ${flags} ${TOOLS}`, "rm -f app");

export const listens = (site: TestCluster, place: string, only: string): Promise<boolean> =>
  eventually(`${place} listens`, 5_000, () => runIn(site, place, `ss -Hlntu ${only}`) !== "");

/** The standalone container `srv`, with nginx or a script. */
export const server =
  (program?: string, flags = "--node node2 --network n_front"): Change =>
  async (site) => {
    const image = program === undefined ? [WEB] : [TOOLS, "sh", "-c", program];
    ask(site, ...words(`run -d --name srv ${flags}`), ...image);
    await listens(site, "srv", "not src 127.0.0.11");
    return () => ask(site, "rm", "-f", "srv");
  };

/** SIGSTOP for all processes of a container. */
export const stopped =
  (name: string): Change =>
  (site) => {
    const { node, taskId } = containerOf(site, name);
    const pids = cgroupProcesses(join(site.node(node).cgroup, "containers", taskId));
    const send = (signal: string): void => {
      for (const pid of pids) process.kill(pid, signal);
    };
    send("SIGSTOP");
    return () => send("SIGCONT");
  };

const replaceFile = (path: string, text: string): Undo => {
  const before = readFileSync(path);
  writeFileSync(path, `${text}\n`);
  return () => writeFileSync(path, before);
};

export const file =
  (container: string, path: string, text: string): Change =>
  (site) =>
    replaceFile(`/proc/${containerOf(site, container).pid}/root${path}`, text);

export const nodeResolver =
  (node: string, address: string): Change =>
  (site) =>
    replaceFile(join(site.node(node).dir, "resolv.conf"), `nameserver ${address}`);

/** SIGSTOP for the agent of a node, which then repairs nothing. */
export const hungAgent =
  (node: string): Change =>
  (site) => {
    const pid = site.agentPid(node);
    if (pid === 0) throw new Error(`the agent of ${node} is not running`);
    process.kill(pid, "SIGSTOP");
    return () => process.kill(pid, "SIGCONT");
  };

/** Restarts the agent of a node. Its full pass, which repairs some faults, is then a minute away. */
export const freshAgent =
  (node: string): Change =>
  async (site) => {
    const pid = site.agentPid(node);
    if (pid === 0) throw new Error(`the agent of ${node} is not running`);
    process.kill(pid, "SIGTERM");
    await eventually("the agent has ended", 20_000, () => site.agentPid(node) === 0);
    await site.startAgent(node);
    for (const task of ["n_client.1", "n_web.1"])
      await eventually(`the node of ${task} has a session`, 20_000, () => ask(site, "exec", task, "echo", "up"));
    await eventually("the agents have set up their networks", 20_000, () => ask(site, "net", "doctor", "--repair"));
    return () => {};
  };
