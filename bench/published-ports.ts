// Compares published ports with Docker's: mode `host` with `docker run -p`, and the routing mesh with Swarm's. Both systems run
// side by side with one client, and take turns in short rounds. A second port of each container shows the noise.
// Swarm's mesh needs IP_VS, so a second part runs in a virtual machine with Debian's kernel, again with both systems.
// Usage, as root: node bench/published-ports.ts [--only here|machine] [--rounds 200] [--machine-rounds 15] [--number 141]
import { release } from "node:os";
import { parseArgs } from "node:util";
import { parseCount } from "./measure/arguments.ts";
import { withHosts } from "./measure/cluster.ts";
import { dockerVersion, runInMachine } from "./measure/published/machine.ts";
import { HOST_PORTS, MESHES, type Scenario } from "./measure/published/scenarios.ts";
import { compareInTurns } from "./measure/turns.ts";

const { values } = parseArgs({
  options: {
    only: { type: "string" },
    rounds: { type: "string", default: "200" },
    "machine-rounds": { type: "string", default: "15" },
    number: { type: "string", default: "141" },
    /** Only for the process that this program starts in its virtual machine. */
    guest: { type: "boolean" },
  },
});
if (![undefined, "here", "machine"].includes(values.only)) {
  console.error(`invalid --only "${values.only}": must be here or machine`);
  process.exit(2);
}
const ROUNDS = parseCount("rounds", values.rounds);
const MACHINE_ROUNDS = parseCount("machine-rounds", values["machine-rounds"]);
const IDENTITY = { name: "tswpublished", number: parseCount("number", values.number) };

const measure = (scenario: Scenario): Promise<void> =>
  withHosts(
    scenario.hosts,
    async (hosts) => {
      for (const { title, paths } of await scenario.create(hosts)) {
        console.log(`\n=== ${title}, Linux ${release()}`);
        await compareInTurns(ROUNDS, paths);
      }
    },
    IDENTITY,
  );

if (values.guest) {
  await measure(MESHES);
} else {
  console.log(dockerVersion());
  console.log(
    "Figures are minimum / median / maximum of five parts of the rounds. A ratio above 1 is faster than Docker.",
  );
  if (values.only !== "machine") await measure(HOST_PORTS);
  if (values.only !== "here")
    await runInMachine(import.meta.filename, "--guest", `--rounds=${MACHINE_ROUNDS}`, `--number=${IDENTITY.number}`);
}
