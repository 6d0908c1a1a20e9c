// Plants a password in a stack whose second release fails, and searches what users see of that for it.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";

const COMPOSE = `
services:
  db:
    image: localhost/busybox:1
    environment: { PASSWORD: $PASSWORD }
    command: sh -c "sleep infinity; echo $PASSWORD"
    healthcheck: { test: "echo login $PASSWORD; test $PASSWORD = hunter2-old", interval: 200ms, retries: 1 }
    stop_grace_period: 10ms
    deploy: { update_config: { monitor: 10ms } }
`;

describe("the password in a variable", () => {
  it("is in no plan, history, event, alert, finding, warning or error", async () => {
    const cluster = await sharedCluster(1);
    const file = join(cluster.layout.dir, "planted.yaml");
    writeFileSync(file, COMPOSE);
    const run = async (code: number | undefined, line: string, PASSWORD = "hunter2-new"): Promise<string> => {
      const command = startTsctl(cluster.node("node1").socket, line.split(" "), { ...process.env, PASSWORD });
      const exit = await command.exit;
      if (code !== undefined) expect(exit, command.text()).to.equal(code);
      expect(command.text(), line).not.to.include("hunter2");
      return command.text();
    };
    const deploy = `stack deploy -c ${file} planted`;
    await run(0, deploy, "hunter2-old");
    for (const format of ["", " --format json"])
      expect(await run(1, `stack plan --observe 0 -c ${file}${format} planted`)).to.include("PASSWORD=(hidden)");
    expect(await run(1, deploy, "a{{hunter2}}")).to.include("The template is invalid");
    expect(await run(1, deploy)).to.include("login $PASSWORD");
    expect(await run(1, "stack rollback --plan planted")).to.include("PASSWORD=(hidden)");
    await eventually("a finding", 60_000, async () => (await run(undefined, "status")).includes("planted_db"));
    for (const format of ["", " --format json"]) {
      expect(await run(0, `events --no-trunc${format}`)).to.include("login $PASSWORD");
      expect(await run(undefined, `status${format}`)).to.include("planted_db");
      for (const line of ["stack history planted", "stack ps --no-trunc planted", "alert ls"])
        await run(0, line + format);
    }
    await run(0, "stack rm planted");
  });
});
