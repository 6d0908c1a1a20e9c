// The part of a sample about stacks, built images and lost data, and what only 0.4.0 stores. Its tasks run on the manager.
import { cpSync, existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import type { Client } from "#test-cluster/release/upgrade/mixed-cluster.ts";
import type { Site } from "#test-cluster/release/upgrade/record-format-3.ts";

const WRITE_AND_WAIT = "echo kept > /files/file; exec /busybox sleep 9999";

/** Creates the service `ledger`, whose volume is lost when its manager is removed. */
export const addLedger = async (tsctl: Client, shell: string): Promise<void> => {
  const settings = "--constraint node.role==manager --stop-grace-period 1s --update-monitor 1s";
  const mount = "--mount type=volume,source=entries,target=/files";
  await tsctl(`service create -q --name ledger ${settings} ${mount} ${shell}`, WRITE_AND_WAIT);
};

const stackFile = (tag: string, shipsFiles: boolean): string => `
x-ship-files: ${shipsFiles}
services:
  app:
    image: localhost/app:${tag}
    command: [/busybox, sh, -c, "${WRITE_AND_WAIT}"]
    stop_grace_period: 1s
    volumes: [/bin/busybox:/busybox:ro, data:/files${shipsFiles ? ", ./site:/site:ro" : ""}]
    deploy:
      placement: { constraints: [node.role==manager] }
      update_config: { monitor: 1s }
volumes:
  data: {}
`;

/** Builds two images, and deploys the stack `blog` with each. */
export const addStack = async ({ hosts, tsctl }: Site, base: string, shipsFiles: boolean): Promise<void> => {
  const dir = join(hosts.layout.dir, "blog");
  mkdirSync(join(dir, "site"), { recursive: true });
  writeFileSync(join(dir, "Dockerfile"), `FROM ${base}\nCOPY site /built\n`);
  for (const tag of ["1", "2"]) {
    writeFileSync(join(dir, "site/index.html"), `page ${tag}\n`);
    writeFileSync(join(dir, "compose.yaml"), stackFile(tag, shipsFiles));
    await tsctl(`build -t localhost/app:${tag}`, dir);
    await tsctl("stack deploy -q blog -c", join(dir, "compose.yaml"));
  }
};

/** Nothing listens at the receiver's URL, so its messages stay in the queue. */
export const addAlerts = async ({ tsctl }: Site): Promise<void> => {
  await tsctl("alert add ops --for 1s --url http://127.0.0.1:9/hook");
  await tsctl("alert silence --for 7d --code disk_filling");
};

export const addWireGuard = async ({ tsctl, manager, worker }: Site): Promise<void> => {
  await tsctl(`node update --tunnel --site home ${worker}`);
  await tsctl(`vpn add laptop --node ${manager} --network backend --allow-to web,port=80`);
};

/** Copies what a manager without a leader has noted about its alert. */
export const storeQuorumAlert = async ({ hosts, manager }: Site, target: string): Promise<void> => {
  const paths = ["data", "data/manager"].map((folder) => join(hosts.node(manager).dir, folder, "quorum-alerts.json"));
  const path = await eventually("the manager has noted its alert", 90_000, () => paths.find(existsSync));
  cpSync(path, join(target, path.slice(join(hosts.node(manager).dir, "data").length)));
};
