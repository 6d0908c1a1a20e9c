import { TswarmError } from "#base/errors.ts";
import { sleepWith } from "#base/sleep.ts";
import type { ExecSpec, HookRun } from "#node-agent/containers/runtime/runtime.ts";
import type { Entry } from "#node-agent/tasks/reconcile/entry.ts";
import type { StatusContext } from "#node-agent/tasks/reconcile/statuses.ts";
import { hooksState } from "#node-agent/tasks/steps/hooks.ts";
import { type CommandResult, type Hook, TaskState } from "#proto/gen/types.ts";

/** This part of the output is written to the replicated state. */
const MAX_OUTPUT = 256;
/** The exit code of a program that was killed with SIGKILL. */
const KILLED = 137;
/** A hook is killed with its container. The runtime reports the end of the container up to this time later. */
const END_LIMIT_MS = 1_000;

/** The hooks of a container that run one after another. `run` is the present one. */
type Sequence = { run?: HookRun };

const execSpec = ({ command, env, dir, user, privileged }: Hook): ExecSpec => ({
  args: command,
  env: Object.entries(env).map((pair) => pair.join("=")),
  ...(dir !== "" && { cwd: dir }),
  ...(user !== "" && { user }),
  privileged,
});

export const createHooks = ({ runtime, clock, logger, statuses }: StatusContext) => {
  const sleep = sleepWith(clock);
  const running = new Map<Entry, Sequence>();

  const stop = (entry: Entry): void => {
    const sequence = running.get(entry);
    running.delete(entry);
    sequence?.run?.kill();
  };

  const resultOf = async (sequence: Sequence, start: () => HookRun): Promise<CommandResult> => {
    const at = clock.now();
    try {
      sequence.run = start();
      const { code = -1, output } = await sequence.run.result;
      return { at, exitCode: code, output: output.slice(-MAX_OUTPUT) };
    } catch (error) {
      return { at, exitCode: -1, output: TswarmError.from(error).message };
    }
  };

  /** Runs the hooks that have no result yet. Ends early when the container has ended, or the sequence was stopped. */
  const runAll = async (entry: Entry, which: "postStart" | "preStop", sequence: Sequence): Promise<void> => {
    const { id, name, spec } = entry.task;
    const hooks = spec?.container?.[which] ?? [];
    const isStopped = (): boolean => running.get(entry) !== sequence;
    while (!isStopped() && hooksState(hooks, entry.status[which]) === "running") {
      const at = entry.status[which].length;
      const result = await resultOf(sequence, () => runtime.hook(id, `${which}-${at}`, execSpec(hooks[at]!)));
      if (result.exitCode === KILLED || result.exitCode < 0)
        await Promise.race([runtime.wait(id).catch(() => {}), sleep(END_LIMIT_MS)]);
      if (isStopped() || entry.container !== "running") return;
      if (result.exitCode !== 0) logger.warn("hook failed", { task: id, name, hook: which, ...result });
      statuses.setResults(entry, { [which]: [...entry.status[which], result] });
    }
  };

  const begin = (entry: Entry, which: "postStart" | "preStop"): Promise<void> => {
    const sequence: Sequence = {};
    running.set(entry, sequence);
    return runAll(entry, which, sequence).catch((error) =>
      logger.error("failed to run hooks", { task: entry.task.id, error }),
    );
  };

  return {
    /** Kills the hooks of a container. */
    stop,
    /** Ends without killing hooks, so that the next agent finds them. */
    close: (): void => running.clear(),
    /** Begins to run the hooks after the start of a container. Those that have ended already don't run again. */
    afterStart(entry: Entry): void {
      // An adopted container that already counts as running is past its start, whether or not its hooks have run.
      if (entry.status.state < TaskState.TASK_RUNNING) void begin(entry, "postStart");
    },
    /**
     * Kills the hooks of `afterStart`, and runs those before the stop. Returns what is left of the grace period.
     * @param graceMs a hook that runs longer is killed
     */
    async beforeStop(entry: Entry, graceMs: number): Promise<number> {
      stop(entry);
      const hooks = entry.task.spec?.container?.preStop ?? [];
      if (hooks.length === 0 || graceMs === 0) return graceMs;
      const since = clock.monotonic();
      if (entry.status.paused) await runtime.pause(entry.task.id, false);
      const over = new AbortController();
      let isLate = false;
      const limit = sleep(graceMs, over.signal).then(() => {
        isLate = !over.signal.aborted;
      });
      await Promise.race([begin(entry, "preStop"), runtime.wait(entry.task.id), limit]);
      over.abort();
      stop(entry);
      if (isLate) {
        const late = { at: clock.now(), exitCode: -1, output: "it took longer than the stop grace period" };
        statuses.setResults(entry, { preStop: [...entry.status.preStop, late] });
      }
      return Math.max(graceMs - (clock.monotonic() - since), 0);
    },
  };
};
