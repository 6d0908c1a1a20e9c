import { undefinedIfMissing } from "#base/errors.ts";
import { driftRecord } from "#diagnosis/records/records-of.ts";
import { polled } from "#diagnosis/sources/sources.ts";

/** Each examination takes a node about 0.2 s of CPU time with 100 containers. */
const INTERVAL_MS = 30_000;

/** How the kernels differ from the cluster state, and how many addresses of the networks are used. */
export const driftSource = polled("drift", INTERVAL_MS, async ({ cluster, feed, signal }) => {
  const control = await cluster.control();
  const { networks } = await control.listNetworks({ filters: [] });
  const views = await Promise.all(
    networks.map(async ({ id }) => (await undefinedIfMissing(control.getNetwork({ ref: id })))?.view),
  );
  feed.replace(
    "addresses",
    views.flatMap((view) => {
      // The family with the fewest addresses is full first. Subnets of IPv6 never are.
      const usage = view?.usage.filter(({ subnet }) => !subnet.includes(":")) ?? [];
      if (!view?.network || usage.length === 0) return [];
      const sum = (field: "used" | "size"): number => usage.reduce((total, subnet) => total + subnet[field], 0);
      return [[view.network.id, { used: sum("used"), size: sum("size") }] as const];
    }),
  );
  for await (const answer of control.doctor({ node: "", repair: false, watch: false }, { signal }))
    feed.put("drift", answer.nodeId, answer.error === "" ? driftRecord(answer) : null);
});
