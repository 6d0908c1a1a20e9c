// The release after which a fault has begun.
import type { Cluster } from "#diagnosis/records/cluster.ts";
import { commandLine } from "./command-line.ts";
import type { Fault } from "./kind.ts";

const SOON_MS = 600_000;

export type SuspectRelease = { readonly stack: string; readonly number: number; readonly command: string };

/** A fault without a time counts as beginning now. One of a node says nothing about a release. */
export const suspectReleaseOf = ({ records, now }: Cluster, fault: Fault): SuspectRelease | undefined => {
  const { concerns = [], since } = fault;
  if (concerns.some((id) => records.node.has(id))) return undefined;
  for (const id of concerns) {
    const service = records.service.get(records.task.get(id)?.service ?? id);
    if (service?.release === undefined || service.rollbackRefusal) continue;
    const { stack, release } = service;
    const afterMs = (since || now) - release.deployedAt;
    if (afterMs >= 0 && afterMs <= SOON_MS)
      return { stack, number: release.number, command: commandLine`tsctl stack rollback ${stack}` };
  }
  return undefined;
};

export const withSuspectRelease = (text: string, release: SuspectRelease | undefined): string => {
  if (release === undefined) return text;
  const { number, stack, command } = release;
  return `${text.replace(/\.$/, "")}. Release ${number} of stack ${stack} may be the cause. To undo it: ${command}`;
};
