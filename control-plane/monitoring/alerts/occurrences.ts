// The events that are worth a message: automatic rollbacks, and failed runs of jobs. Both may be over before a round sees them.
import type { ReadTx, RecordedEvent } from "#control-plane/state/types.ts";
import { commandLine } from "#diagnosis/findings/command-line.ts";
import { failureKeys, type Scope } from "#diagnosis/findings/symptoms.ts";
import type { Event } from "#proto/gen/control.ts";
import { isJob } from "#proto/model/service.ts";
import { withoutTaskPrefix } from "#proto/model/task-error.ts";
import type { Content } from "./alert.ts";

export type Occurrence = Scope & {
  /** The log index of its event. */
  readonly version: number;
  readonly content: Content;
  /** The symptoms that report the same while it lasts. */
  readonly keys: readonly string[];
};

type Words = Pick<Content, "code" | "title" | "text" | "command">;

/** A failure that is older than this has probably not caused the rollback. */
const RECENT_MS = 60_000;
/** The times of tasks come from the clocks of their nodes. */
const SKEW_MS = 5_000;

const withLastError = (state: ReadTx, { serviceId, at, reason }: Event): string => {
  const [last] = state
    .tasksOfService(serviceId)
    .flatMap(({ status }) => (status?.error && status.at > at - RECENT_MS && status.at < at + SKEW_MS ? status : []))
    .sort((a, b) => b.at - a.at);
  return last ? `${reason}. Last error of a task: ${withoutTaskPrefix(last.error)}` : reason;
};

/** Names the release that has brought the failed version. A rollback has the next version. */
const releaseText = (state: ReadTx, { serviceId, stack }: Event): string => {
  const failed = (state.get("service", serviceId)?.specVersion ?? 0) - 1;
  const release = state
    .releasesOf(stack)
    .findLast(({ services }) => services.some((one) => one.serviceId === serviceId && one.specVersion === failed));
  return release ? ` in release ${release.number}` : "";
};

const wordsOf = (state: ReadTx, event: Event): Words | undefined => {
  const { action, info, service, serviceId, id, exitCode } = event;
  if (action === "rollback_started" && info?.code === "update_failed")
    return {
      code: "rolled_back",
      title: `The update of ${service}${releaseText(state, event)} has failed, and is rolled back`,
      text: withLastError(state, event),
      command: commandLine`tsctl service ps --no-trunc ${service}`,
    };
  if (action !== "give_up" || !isJob(state.get("service", serviceId)?.spec)) return undefined;
  return {
    code: "job_failed",
    title: `A run of job ${service} has failed`,
    text: withoutTaskPrefix(state.get("task", id)?.status?.error) || `exit code ${exitCode}`,
    command: commandLine`tsctl service logs --tail 50 ${service}`,
  };
};

export const occurrencesOf = (state: ReadTx, events: readonly RecordedEvent[]): Occurrence[] =>
  events.flatMap(({ version, event }) => {
    const words = wordsOf(state, event);
    if (words === undefined) return [];
    const { service, stack, nodeId, at } = event;
    return {
      version,
      code: words.code,
      stacks: [stack],
      nodeIds: nodeId ? [nodeId] : [],
      isOfNodes: false,
      keys: words.code === "job_failed" ? failureKeys(service) : [],
      content: { ...words, kind: "event", args: { service }, since: at, about: ["services", service] },
    };
  });
