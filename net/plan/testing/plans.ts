// Whole plans, as operations and as text.
import type { HostNetworks } from "#net/model/host-networks.ts";
import type { HostState } from "#net/model/host-state.ts";
import type { NetOp } from "#net/plan/op.ts";
import { type Limits, planTarget, targetOf } from "#net/plan/plan-host.ts";
import { render } from "#net/plan/render.ts";

/** The operations that give this host the desired networks, in the order of execution. */
export const planHost = (desired: HostNetworks, observed: HostState, limits?: Limits): readonly NetOp[] =>
  planTarget(targetOf(desired, observed, limits), observed);

export const renderPlan = (ops: readonly NetOp[]): string => ops.map((op) => `${render(op)}\n`).join("");
