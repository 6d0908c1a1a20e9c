// Runs the steps of a plan, or takes their results from the cache. Stages that don't depend on each other run side by side.
import { fieldError } from "#base/errors.ts";
import type { BuildImageResponse } from "#proto/gen/node.ts";
import type { CacheRecord, Inputs } from "./cache.ts";
import type { Tree } from "./files/tree.ts";
import { createLocks } from "./locks.ts";
import type { Plan } from "./plan/plan-build.ts";
import { type Action, type BaseImage, blame, type History, type Stage, type Step, selectedBy } from "./plan/steps.ts";
import { openSources } from "./sources.ts";
import { prepareCopy, prepareWorkdir } from "./steps/copy-step.ts";
import { prepareRun } from "./steps/run-step.ts";
import type { PreparedStep, Print, Snapshot, StepContext } from "./steps/step-context.ts";
import type { StepRuntime } from "./steps/step-runtime.ts";

type Output = NonNullable<BuildImageResponse["output"]>;

export type BuiltStage = Snapshot & {
  readonly stage: Stage;
  /** The image below all of its steps. */
  readonly base: BaseImage | undefined;
  /** Of these steps. */
  readonly history: readonly History[];
  /** Like `id`, with the settings. */
  readonly mark: string;
};

export type StageOptions = Omit<StepContext, "sourceOf"> & {
  readonly runtime: StepRuntime;
  /** See `openSources`. */
  readonly sent: Tree | undefined;
  /** Resolves when the client can take more. */
  report(output: Output, stepId: number): Promise<void>;
  /** Aborts `signal`. */
  fail(error: unknown): void;
};

/** The time of the image in ms, if the user has chosen one. */
const epochOf = ({ SOURCE_DATE_EPOCH: seconds = "" }: StageOptions["start"]["args"]): number | undefined => {
  if (/^\d{0,11}$/.test(seconds)) return seconds === "" ? undefined : Number(seconds) * 1_000;
  throw fieldError("invalid", "SOURCE_DATE_EPOCH", `"${seconds}" is not a time`, "Write the seconds since 1970");
};

/** What is shown of each stage and step. Triggers have the number of their FROM. */
const numberSteps = ({ globals, stages }: Plan, isClassic: boolean) => {
  const before = isClassic ? globals.map((text): Step => ({ text, isTrigger: false })) : [];
  const all = [...before, ...stages.flatMap((stage) => [stage, ...stage.steps])];
  const isTrigger = (item: Stage | Step): boolean => "isTrigger" in item && item.isTrigger;
  const count = all.filter((item) => !isTrigger(item)).length;
  let number = 0;
  const shown = all.map((item, i) => {
    const triggers = "steps" in item ? item.steps.filter(isTrigger).length : 0;
    const instruction = isTrigger(item) ? `ONBUILD ${item.text}` : item.text;
    const value = {
      number: isTrigger(item) ? number : ++number,
      count,
      instruction,
      triggers,
      isTrigger: isTrigger(item),
    };
    return [item, { id: i + 1, output: { $case: "step", value } satisfies Output }] as const;
  });
  return { before, shown: new Map(shown) };
};

/** Returns the results of the plan's stages. Whatever happens, all steps have ended then. */
export const runStages = async (plan: Plan, options: StageOptions): Promise<BuiltStage[]> => {
  const { start, cache, signal, report } = options;
  const [ownLocks, epoch] = [createLocks(), epochOf(start.args)];
  const { before, shown } = numberSteps(plan, start.isClassic);
  const begun = new Map<Stage, Promise<BuiltStage>>();
  const build = (stage: Stage): Promise<BuiltStage> => begun.getOrInsertComputed(stage, () => buildStage(stage));
  const context: StepContext = { ...options, sourceOf: openSources(plan.stages, options.sent, build, options) };

  const prepare = async (action: Action): Promise<PreparedStep> => {
    if (action.kind === "run") return prepareRun(action, options.runtime, context);
    return action.kind === "copy" ? prepareCopy(action, context) : prepareWorkdir(action, context);
  };

  /** With `no_cache`, a service of a stack gets results of its own. Otherwise it would give others a new image in each deployment. */
  const remember = async (inputs: Inputs, run: () => Promise<string | undefined>, onWait: () => void) => {
    const [common, own] = [cache.keyOf(inputs), cache.keyOf({ ...inputs, service: start.service })];
    const locks = start.noCache ? ownLocks : options.locks;
    if (locks.isHeld(common)) onWait();
    using _ = await locks.take([common], signal);
    const records = [common, own].flatMap((key) => cache.find(key) ?? []).filter(options.isUsable);
    const [found] = records.sort((a, b) => b.createdAt - a.createdAt);
    const record: CacheRecord = found ?? cache.record(start.noCache ? own : common, { layer: await run() });
    return { record, isCached: found !== undefined, id: cache.keyOf({ common, createdAt: record.createdAt }) };
  };

  const runStep = async (parent: BuiltStage, step: Step): Promise<BuiltStage> => {
    const { text, change, action } = step;
    for (const { origin } of selectedBy(action)) if ("stage" in origin) await build(origin.stage);
    const { id: stepId, output } = shown.get(step)!;
    await report(output, stepId);
    try {
      const prepared = action && (await prepare(action));
      const print: Print = ($case, value) => report({ $case, value }, stepId);
      const inputs = prepared ? { parent: parent.id, ...prepared.inputs } : { parent: parent.mark, text, change };
      const run = async (): Promise<string | undefined> => (await prepared?.run(parent, print))?.key;
      const onWait = (): void =>
        void (action?.kind === "run" && print("stderr", Buffer.from("waiting for an equal step\n")));
      const { record, isCached, id } = await remember(inputs, run, onWait);
      await report({ $case: isCached ? "cachedLayer" : "layer", value: id }, stepId);
      const layers = record.layer === undefined ? [] : [cache.layers.find(record.layer)!];
      const created = new Date(epoch ?? record.createdAt).toISOString();
      return {
        ...parent,
        id: prepared ? id : parent.id,
        mark: cache.keyOf({ before: parent.mark, id }),
        layers: [...parent.layers, ...layers],
        history: [...parent.history, { created, created_by: text, ...(layers.length === 0 && { empty_layer: true }) }],
      };
    } catch (thrown) {
      // Programs compare the messages of the classic builder.
      const error = start.isClassic ? thrown : blame(thrown, step);
      if (!signal.aborted) void report({ $case: "failed", value: true }, stepId);
      options.fail(error);
      throw error;
    }
  };

  const baseOf = async (stage: Stage): Promise<BuiltStage> => {
    const { base } = stage;
    if (base !== undefined && "stage" in base) return { ...(await build(base.stage)), stage };
    const layers = base === undefined ? [] : await cache.layers.ofImage(base.image.digest);
    const id = cache.keyOf({ base: base?.image.digest });
    return { stage, base: base?.image, layers, history: [], id, mark: id };
  };

  const buildStage = async (stage: Stage): Promise<BuiltStage> => {
    let built = await baseOf(stage);
    const { id, output } = shown.get(stage) ?? {};
    if (id !== undefined) await Promise.all([report(output!, id), report({ $case: "layer", value: built.mark }, id)]);
    for (const step of stage.steps) built = await runStep(built, step);
    return built;
  };

  for (const step of before) await report(shown.get(step)!.output, shown.get(step)!.id);
  for (const stage of plan.stages) {
    const ended = build(stage).then(() => {}, options.fail);
    // The output of the classic builder has one step after the other.
    if (start.isClassic) await ended;
    if (signal.aborted) break;
  }
  await Promise.allSettled(begun.values());
  signal.throwIfAborted();
  return Promise.all(plan.stages.map(build));
};
