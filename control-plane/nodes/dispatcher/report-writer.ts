// Writes what agents report to the state, and acknowledges it. A busy leader collects the statuses of all nodes for a few
// milliseconds, and writes them with one command.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { statusWrites } from "#control-plane/nodes/dispatcher/admission.ts";
import { COLLECT_MS, createCollectDelay } from "#control-plane/nodes/dispatcher/collect-delay.ts";
import type { DescriptionLimit } from "#control-plane/nodes/dispatcher/description-limit.ts";
import { createDescriptionLimit } from "#control-plane/nodes/dispatcher/description-limit.ts";
import type { Session } from "#control-plane/nodes/dispatcher/session.ts";
import { type Operation, writeAll } from "#control-plane/nodes/dispatcher/write-all.ts";
import { applyNodeSession } from "#control-plane/operations/nodes/nodes.ts";
import type { AcceptedDescription } from "#control-plane/state/reports/node-report.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { TaskStatusUpdate } from "#proto/gen/dispatcher.ts";

/** Further statuses are written by the next command. Each takes some 0.1 ms, most of it for the views of other nodes. */
const MAX_STATUSES_PER_COMMAND = 250;
/** No further messages are read from an agent while more than this of its reports is not committed. */
const MAX_UNWRITTEN_BYTES = 1 << 20;

type Report = {
  readonly session: Session;
  readonly sequence: number;
  readonly updates: readonly TaskStatusUpdate[];
  readonly bytes: number;
};

type Options = { readonly replicated: Pick<ReplicatedState, "write">; readonly clock: Clock; readonly logger: Logger };

/** Returns a function that queues a report. It resolves when the next message of the session may be read. */
export const createStatusWriter = ({ replicated, clock, logger }: Options): ((report: Report) => Promise<void>) => {
  /** The size of reports that are not committed yet, in bytes. */
  const unwritten = new WeakMap<Session, number>();
  const reports: Report[] = [];
  const singleDelayMs = createCollectDelay(clock);
  /** After several statuses, more are likely to follow. */
  const collectMs = (): number =>
    reports.length === 1 && reports[0]!.updates.length === 1 ? singleDelayMs() : COLLECT_MS;
  let writing = false;
  let written = Promise.withResolvers<void>();
  const nextReports = (): Report[] => {
    let statuses = 0;
    const end = reports.findIndex(({ updates }) => (statuses += updates.length) >= MAX_STATUSES_PER_COMMAND);
    return reports.splice(0, end < 0 ? reports.length : end + 1);
  };
  const writeReports = async (): Promise<void> => {
    if (writing || reports.length === 0) return;
    writing = true;
    const batch = nextReports();
    try {
      const writers = new Map<Operation, Session>();
      for (const { session, updates } of batch)
        for (const operation of statusWrites(session.nodeId, updates)) writers.set(operation, session);
      const failed = await writeAll(replicated.write, [...writers.keys()]);
      const errors = new Map([...failed].map(([operation, error]) => [writers.get(operation)!, error]));
      for (const { session, sequence } of batch)
        if (!errors.has(session))
          session.out.put("statusAck", () => ({ message: { $case: "statusAck", value: { sequence } } }));
      for (const [session, error] of errors) {
        logger.warn("failed to write task statuses", { nodeId: session.nodeId, error });
        session.end(error);
      }
    } catch (error) {
      // Agents send unacknowledged statuses again in their next session.
      logger.warn("failed to write task statuses", { error, count: batch.length });
      for (const { session } of batch) session.end(error);
    } finally {
      writing = false;
      for (const { session, bytes } of batch) unwritten.set(session, unwritten.get(session)! - bytes);
      written.resolve();
      written = Promise.withResolvers();
      if (reports.length > 0) clock.after(batch.length > 1 ? 0 : collectMs(), () => void writeReports());
    }
  };
  return async (report) => {
    const { session, bytes } = report;
    unwritten.set(session, (unwritten.get(session) ?? 0) + bytes);
    if (reports.push(report) === 1 && !writing) clock.after(collectMs(), () => void writeReports());
    while (unwritten.get(session)! > MAX_UNWRITTEN_BYTES) await written.promise;
  };
};

export type DescriptionWriter = DescriptionLimit & {
  /** Like `offer`, for a `description` message. The acknowledgement has the number of these messages. */
  receive(session: Session, accepted: AcceptedDescription): Promise<void>;
};

export const createDescriptionWriter = (
  { replicated, clock, logger }: Options,
  sessionOf: (nodeId: string) => Session | undefined,
): DescriptionWriter => {
  const counts = new WeakMap<Session, number>();
  const limit = createDescriptionLimit(clock, async (nodeId, accepted) => {
    // The next session begins with a newer description.
    const session = sessionOf(nodeId);
    if (session === undefined) return;
    const count = counts.get(session) ?? 0;
    await replicated
      .write((tx, ctx) => applyNodeSession(tx, ctx, nodeId, { ...accepted, addr: undefined }))
      .catch((error) => logger.warn("failed to write node description", { nodeId, error }));
    session.out.put("descriptionAck", () => ({ message: { $case: "descriptionAck", value: { count } } }));
  });
  return {
    ...limit,
    receive(session, accepted) {
      counts.set(session, (counts.get(session) ?? 0) + 1);
      return limit.offer(session.nodeId, accepted);
    },
  };
};
