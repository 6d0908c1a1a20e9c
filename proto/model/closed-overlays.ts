// What the answers of nodes to `DoctorRequest.overlays` mean for a command that changes the paths between them.
import type { Problem } from "#base/errors.ts";
import { someOf } from "#base/text/some-of.ts";
import type { DoctorResponse, Finding } from "#proto/gen/control.ts";

const MAX_NAMES = 5;

/** Nodes of 0.4.0 answer with all their findings. */
export const dropsOverlays = ({ kind, traffic, outcome }: Finding): boolean =>
  kind === "firewall" && traffic === "overlay" && outcome === "open";

/** Undefined if no node has found such a firewall. */
export const closedOverlays = (answers: readonly DoctorResponse[]): Problem | undefined => {
  const closed = answers.filter(({ findings }) => findings.some(dropsOverlays));
  if (closed.length === 0) return undefined;
  const names = closed.map(({ hostname }) => hostname);
  const remedies = closed
    .slice(0, MAX_NAMES)
    .map(({ hostname, findings }) => `On ${hostname}, ${findings.find(dropsOverlays)!.action}`);
  return {
    reason: `the firewall of ${someOf(names, MAX_NAMES)} drops the packets of overlays`,
    remedy: remedies.join(". "),
  };
};
