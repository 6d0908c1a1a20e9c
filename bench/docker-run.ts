// Compares `docker run --rm IMAGE true` against the socket of tswarm with the same command against Debian's dockerd. The CPU time
// is that of the daemons and containers, without the client. The goal is a ratio of 0.35.
// Usage, as root: node bench/docker-run.ts
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { type Contender, compare } from "./measure/alternate.ts";
import { withHosts } from "./measure/cluster.ts";
import { cpuSecondsOf } from "./measure/cpu-time.ts";
import { docker, dockerCommand, startDockerd } from "./measure/dockerd.ts";

const IMAGE = "localhost/busybox:1";
const ROUNDS = 7;
/** Containers per round and client. */
const EACH = 4;

await withHosts(2, async (cluster) => {
  const [ours, other] = [cluster.node("node1"), cluster.node("node2")];
  await cluster.startAgent(ours.name);
  tsctl(ours, "cluster", "init", "--advertise-addr", ours.ipv4);
  const [ourSocket, otherSocket] = [join(ours.dir, "run/docker.sock"), await startDockerd(cluster, other.name)];
  const { archive } = (await ensureImages()).images.find(({ name }) => name === IMAGE)!;
  for (const socket of [ourSocket, otherSocket]) docker(socket, "load", "--input", archive);

  for (const atOnce of [1, 4]) {
    const contender = (name: string, socket: string, cgroup: string): Contender => {
      const command = `${dockerCommand(socket).join(" ")} run --rm ${IMAGE} true`;
      return {
        name,
        run: () => void execFileSync("sh", ["-c", `seq ${atOnce * EACH} | xargs -P ${atOnce} -I{} ${command}`]),
        cpuSeconds: () => cpuSecondsOf(cgroup),
      };
    };
    compare(
      `docker run --rm, ${atOnce} at once, for one container`,
      contender("tswarm", ourSocket, ours.cgroup),
      contender("dockerd", otherSocket, other.cgroup),
      ROUNDS,
      atOnce * EACH,
    );
  }
});
