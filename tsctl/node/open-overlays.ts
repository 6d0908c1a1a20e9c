// Pings don't prove that overlays work, because many firewalls admit them from anywhere, and VXLAN only from some addresses.

import { fieldError, TswarmError } from "#base/errors.ts";
import { examineNodes } from "#client/streams.ts";
import type { DoctorResponse } from "#proto/gen/control.ts";
import { closedOverlays } from "#proto/model/closed-overlays.ts";
import type { Cli } from "#tsctl/cli.ts";

/** The leader collects changes before it sends them, so a question could overtake them. */
const DELIVERY_MS = 500;

type Change = {
  readonly field: string;
  /** Completes "…, so". */
  readonly outcome: string;
  /** Called before the error is thrown. */
  readonly undo?: () => Promise<unknown>;
};

/** Throws `conflict` if a host's firewall drops overlay packets. A node tests the paths that it has now, so call it after the change. */
export const requireOpenOverlays = async (cli: Cli, { field, outcome, undo }: Change): Promise<void> => {
  await cli.sleep(DELIVERY_MS);
  const control = await cli.control();
  const examine = (overlays?: true): Promise<DoctorResponse[]> =>
    Array.fromAsync(examineNodes(control, { node: "", repair: false, watch: false, overlays }));
  const answers = await examine(true).catch((error) => {
    // An upgrade begins under a leader of the previous release, which can only test everything.
    if (error instanceof TswarmError && error.code === "unsupported") return examine();
    throw error;
  });
  const problem = closedOverlays(answers);
  if (problem === undefined) return;
  await undo?.();
  throw fieldError("conflict", field, `${problem.reason}, so ${outcome}`, `${problem.remedy}. Then repeat the command`);
};
