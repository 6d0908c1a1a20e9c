import type { Control } from "#client/connection.ts";
import { Probe, ProbeResult } from "#proto/gen/control.ts";

/** The managers accept 20,000 probes at a time, and 200 that stay open. */
export const BATCH = 10_000;
export const HELD_BATCH = 100;

/** With `whileOpen`, there may be `HELD_BATCH` probes, whose TCP connections stay open during that call. */
export const sendBatch = async (
  control: Control,
  probes: readonly Partial<Probe>[],
  whileOpen?: (results: readonly ProbeResult[]) => Promise<void>,
): Promise<ProbeResult[]> => {
  const results = probes.map((_, index) => ProbeResult.fromPartial({ index, outcome: "failed", error: "no result" }));
  if (probes.length === 0) return results;
  const controller = new AbortController();
  const request = { probes: probes.map((probe) => Probe.fromPartial(probe)), hold: whileOpen !== undefined };
  let missing = probes.length;
  for await (const result of control.probe(request, { signal: controller.signal })) {
    results[result.index] = result;
    missing--;
    if (missing > 0) continue;
    await whileOpen?.(results);
    break;
  }
  controller.abort();
  return results;
};

/** Sends the probes, and returns their results in the same order. Equal probes are sent only once. */
export const sendProbes = async (control: Control, probes: readonly Partial<Probe>[]): Promise<ProbeResult[]> => {
  const different = [...new Map(probes.map((probe) => [JSON.stringify(probe), probe])).values()];
  const results = new Map<string, ProbeResult>();
  for (let at = 0; at < different.length; at += BATCH)
    for (const [i, result] of (await sendBatch(control, different.slice(at, at + BATCH))).entries())
      results.set(JSON.stringify(different[at + i]), result);
  return probes.map((probe) => results.get(JSON.stringify(probe))!);
};
