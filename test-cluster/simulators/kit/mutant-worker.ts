// The program that `detectBySeeds` starts. Simulates seeds until one violates a property, and prints that as JSON.
import type { Detection, SeedSearch } from "#test-cluster/simulators/kit/detect-by-seeds.ts";

const { simulator, seeds, seconds, faults }: SeedSearch = JSON.parse(process.argv[2]!);
const { simulate } = await import(simulator);

let detection: Detection | null = null;
for (const seed of seeds) {
  const { violation } = await simulate({ seed, seconds, faults });
  if (violation === null) continue;
  detection = { seed, property: violation.property, detail: violation.detail };
  break;
}
process.stdout.write(JSON.stringify(detection), () => process.exit(0));
