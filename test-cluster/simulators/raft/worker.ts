// A worker process of the fleet. Runs the seeds that it is sent.
import { runSeeds, type SeedBatch } from "#test-cluster/simulators/raft/run-seeds.ts";

process.on("message", (order: SeedBatch) => {
  runSeeds(order).then(
    (outcome) => process.send!(outcome),
    (error) => {
      console.error(error);
      process.exit(1);
    },
  );
});
process.on("disconnect", () => process.exit());
