// Serves the leader's requests to save and to restore a volume (docs/design/backups.md).

import { TswarmError } from "#base/errors.ts";
import { cleanMessage } from "#base/linux/program.ts";
import type { Queue } from "#base/queue.ts";
import type { StreamContext } from "#node-agent/api/streams/stream-context.ts";
import { HOLD_LIMIT_MS, type Writers } from "#node-agent/storage/volumes/backup/local-copy.ts";
import type { Part } from "#node-agent/storage/volumes/backup/save.ts";
import type { Rest } from "#node-agent/tasks/reconcile/resting-volumes.ts";
import {
  type AgentBackupRequest,
  type AgentFrame,
  type AgentRestoreRequest,
  type BackupCompanion,
  type BackupFrame,
  type ClientFrame,
  VolumeStep,
} from "#proto/gen/dispatcher.ts";
import { isWanted } from "#proto/model/task.ts";

/** For the command `before`. */
const COMMAND_LIMIT_MS = 6 * 3_600_000;
const KEPT_OUTPUT = 1_000;

type Stream = {
  readonly out: Queue<AgentFrame>;
  readonly input: AsyncIterable<ClientFrame>;
  readonly signal: AbortSignal;
};

const send = ({ out }: Stream, frame: BackupFrame["frame"]): void =>
  out.push({ frame: { $case: "backup", value: { frame } } });

const stepReporter =
  ({ out }: Stream) =>
  (value: VolumeStep): void =>
    out.push({ frame: { $case: "volumeStep", value } });

const untilAllowed = async (stream: Stream): Promise<void> => {
  const { value } = await stream.input[Symbol.asyncIterator]().next();
  if (value?.frame?.$case !== "proceed") throw new TswarmError("cancelled", "the leader has disconnected");
};

const untilTasksAreStopped = (stream: Stream, restartsTasks?: true): Promise<void> => {
  stream.out.push({ frame: { $case: "backup", value: { frame: { $case: "ready", value: true }, restartsTasks } } });
  return untilAllowed(stream);
};

const runBefore = async (
  { before, taskId }: BackupCompanion,
  { tasks, runtime }: Pick<StreamContext, "tasks" | "runtime">,
  outer: AbortSignal,
): Promise<void> => {
  outer.throwIfAborted();
  const task = tasks.get(taskId);
  if (!task?.pid) throw new TswarmError("unavailable", "the task for the command `before` has ended");
  const { dir } = task.task.spec!.container!;
  const handle = await runtime.exec(taskId, { args: before, ...(dir && { cwd: dir }) });
  handle.stdin.end();
  let output = "";
  // Its standard output may be a dump, which viewers must not see.
  handle.stdout.resume();
  const reading = (async () => {
    for await (const data of handle.stderr) output = (output + data).slice(-KEPT_OUTPUT);
  })();
  const signal = AbortSignal.any([outer, AbortSignal.timeout(COMMAND_LIMIT_MS)]);
  const kill = (): void => handle.kill();
  signal.addEventListener("abort", kill, { once: true });
  if (signal.aborted) kill();
  const [code] = await Promise.all([handle.exit.finally(() => signal.removeEventListener("abort", kill)), reading]);
  if (code === 0) return;
  const after = tasks.get(taskId);
  if (after === undefined || !isWanted(after.task))
    throw new TswarmError("unavailable", `${task.task.name} was stopped during the command \`before\``);
  const end = signal.aborted ? "has taken too long" : `has ended with exit code ${code}`;
  throw new TswarmError("internal", [`the command \`before\` ${end}`, cleanMessage(output) || []].flat().join(": "));
};

/** Freezes the containers that write to volumes while their last changes are copied. */
export const frozenWriters = ({ tasks }: Pick<StreamContext, "tasks">): Writers => ({
  whileHeld: (volumes, work) => tasks.requests.holdWriters(volumes, HOLD_LIMIT_MS, work),
});

export const serveBackup = async (request: AgentBackupRequest, context: StreamContext, stream: Stream) => {
  const { repository, snapshot, consistent, companions } = request;
  const { signal } = stream;
  const onStep = stepReporter(stream);
  const partOf = (part: BackupCompanion): Part => ({
    snapshot: part.snapshot!,
    async prepare() {
      if (part.taskId === "") return;
      onStep(VolumeStep.VOLUME_COMMAND);
      const failure = await runBefore(part, context, signal).then(() => undefined, TswarmError.from);
      // The others go on if it is a companion, and need the turn for that.
      if (failure === undefined || part !== request) {
        onStep(VolumeStep.VOLUME_TURN);
        await untilAllowed(stream);
      }
      if (failure !== undefined) throw failure;
    },
  });
  let rest: Rest | undefined;
  const writers = {
    async beforeLastPass(): Promise<void> {
      if (consistent !== "stop") return;
      rest = context.tasks.restVolume(snapshot!.volume, signal);
      await untilTasksAreStopped(stream, true);
      rest.requireStopped();
    },
    ...frozenWriters(context),
    release(): void {
      rest?.end();
      send(stream, { $case: "released", value: true });
    },
  };
  const saved = await context.volumes.save({
    repository: repository!,
    ...partOf(request),
    companions: companions.map(partOf),
    onCompanion: (value) => send(stream, { $case: "companion", value }),
    signal,
    onStep,
    writers: consistent === "none" ? undefined : writers,
  });
  send(stream, { $case: "saved", value: saved });
};

export const serveRestore = async (request: AgentRestoreRequest, context: StreamContext, stream: Stream) => {
  await context.volumes.restore(request, {
    signal: stream.signal,
    onStep: stepReporter(stream),
    untilAllowed: () => untilTasksAreStopped(stream),
  });
  await context.volumeReports.confirmed();
  stream.out.push({ frame: { $case: "done", value: true } });
};
