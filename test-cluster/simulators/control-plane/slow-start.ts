// Programs that need some time until their health check passes. The real agent runs the check, whose argument is that time.
import type { Probe } from "#node-agent/containers/runtime/runtime.ts";
import { HealthCheck } from "#proto/gen/types.ts";

export const healthyAfter = (ms: number): HealthCheck =>
  HealthCheck.fromPartial({ test: ["CMD", "has-run-for", String(ms)], startIntervalMs: 1_000 });

/** @param ageMs how long the container has run */
export const slowProbe = (args: readonly string[], ageMs: () => number): Probe => ({
  run: async () => ({ code: ageMs() >= Number(args[1]) ? 0 : 1, output: "" }),
  close: () => {},
});
