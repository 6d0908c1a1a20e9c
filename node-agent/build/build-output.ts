// Reads the output of `buildah build`. It mixes its own lines with those of the programs that it runs.

import type { CodedText } from "#base/coded-text.ts";
import { TswarmError } from "#base/errors.ts";
import { BuildImageResponse } from "#proto/gen/node.ts";
import { coded } from "#proto/model/reasons.ts";
import type { StagePlan, StepKind } from "./steps.ts";
import { createWaitingSteps } from "./waiting-steps.ts";

type Output = NonNullable<BuildImageResponse["output"]>;

const STEP = /^(?:\[(\d+)\/\d+\] )?STEP \d+\/\d+: (.*)$/;
const CACHED = /^--> Using cache ([0-9a-f]{64})$/;
const LAYER = /^--> ([0-9a-f]{11,64})$/;
/** What buildah says about the image that it has made, which gets another id in the store. */
const END = /^(?:(?:\[\d+\/\d+\] )?COMMIT(?: .*)?|[0-9a-f]{64}|Successfully tagged .*)$/;
const IMAGE_ID = /^[0-9a-f]{64}$/;
/** buildah shows an earlier stage with the id of its result. */
const FROM_STAGE = /^FROM [0-9a-f]{64}(?= |$)/;
/** Messages of the runtime and of buildah itself. */
const NOISE =
  /^(?:time="[^"]*" level=(?:debug|info|warning)|subprocess exited with status \d+$|WARN|error running subprocess)/;
/** These follow the output of a program in the same line, if that does not end with a line feed. */
const APPENDED = /(?:--> [0-9a-f]{11,12}|(?:\[\d+\/\d+\] )?COMMIT)$/;
const ERROR = /^Error: (.*)$/;
/** A program can write as much as it wants after a line that looks like an error of buildah. */
const MAX_PROBLEM_LENGTH = 64 << 10;
const STEP_REPORT = /^(?:error )?building at STEP "/;
const FAILED_STEP = /building at STEP "(?:RUN (?:--\S+ +)*)?/;
const EXIT_STATUS = /exit status (\d+)$/;
/** buildah drops the error of the disk here, and reports only what follows from it. */
const FAILED_WRITE = /storing layer "\w+" to file: io: read\/write on closed pipe$/;

/** Describes a failed RUN step as Docker does. Not with one pattern, which could take hours: programs can write this text. */
const failedRun = (problem: string): CodedText | undefined => {
  const step = FAILED_STEP.exec(problem);
  const status = EXIT_STATUS.exec(problem)?.[1];
  const end = problem.lastIndexOf('": ');
  if (step === null || status === undefined || end < step.index) return undefined;
  const command = problem.slice(step.index + step[0].length, end);
  const shell = command.startsWith("[") ? "" : "/bin/sh -c ";
  return coded("build_step_failed", { command: shell + command, exitCode: status });
};

const MISSING_SOURCE =
  /checking on sources under "\/context": .{0,200}copier: stat: \[?(".{1,1000}")\]?: no such file or directory$/;

const explainMissing = (problem: string): string =>
  problem.replace(MISSING_SOURCE, "file not found in build context or excluded by .dockerignore: $1");

export type BuildOutput = {
  /** Handles one line. */
  add(line: string, isStderr: boolean): void;
  /** The id of the image, when buildah has succeeded. */
  imageId(): string;
  /** The beginnings of the ids of the earlier stages' results, in the order of the Dockerfile. Empty if a stage has none. */
  stageIds(): string[];
  /** The error to throw when buildah has failed. */
  error(code: number): TswarmError;
};

/** The steps that the user expects. */
export type ExpectedSteps = {
  readonly stages: readonly StagePlan[];
  /** Instructions that are shown before the first stage, although buildah does not print them. */
  readonly before: readonly string[];
  /** The number of steps that follow the last instruction. */
  readonly after: number;
};

/** @param original returns an instruction with the names of images that the user wrote. buildah gets others */
export const readBuildOutput = (
  { stages, before, after }: ExpectedSteps,
  original: (instruction: string) => string,
  emit: (response: BuildImageResponse) => void,
): BuildOutput => {
  let number = 0;
  let problem = "";
  let cached = "";
  let lastLine = "";
  /** The index of the stage that is running. */
  let current = 0;
  /** The last layer of each stage but the last one. */
  const results = stages.slice(0, -1).map(() => "");
  const count =
    before.length + stages.flatMap(({ steps }) => steps).filter((kind) => kind === "written").length + after;
  /** How many steps each stage has begun. */
  const begun = stages.map(() => 0);
  let kind: StepKind = "written";
  const sendStep = (instruction: string, triggers = 0): void => {
    const isTrigger = kind === "trigger";
    if (!isTrigger) number++;
    const value = { number, count: Math.max(number, count), instruction, triggers, isTrigger };
    emit(BuildImageResponse.fromPartial({ output: { $case: "step", value } }));
  };
  const steps = createWaitingSteps((text, stage = 1) => {
    if (number === 0) for (const instruction of before) sendStep(instruction);
    current = stage - 1;
    // A program can print a step of any stage.
    const { written = "", steps: kinds = [] } = stages[current] ?? {};
    const index = current in begun ? begun[current]!++ : 0;
    kind = kinds[index] ?? "written";
    const instruction = original(text).replace(FROM_STAGE, () => `FROM ${written}`);
    if (kind === "trigger") sendStep(`ONBUILD ${instruction}`);
    if (kind === "written")
      sendStep(instruction, index === 0 ? kinds.filter((other) => other === "trigger").length : 0);
  });
  const send = (output: Output): void => {
    steps.resume();
    const isResult = output.$case === "layer" || output.$case === "cachedLayer";
    if (kind !== "added" || !isResult) emit(BuildImageResponse.fromPartial({ output }));
  };
  const endStep = (layer: string): void => {
    if (current in results) results[current] = layer;
    steps.end();
  };
  /** Programs write lines like buildah's errors too, so only the report of a failed step is left out of the output. */
  const addError = (line: string): void => {
    if (ERROR.test(line)) problem = line.replace(ERROR, "$1");
    else if (problem !== "") problem = `${problem}\n${line}`.slice(0, MAX_PROBLEM_LENGTH);
    if (!NOISE.test(line) && !STEP_REPORT.test(problem)) send({ $case: "stderr", value: Buffer.from(`${line}\n`) });
  };
  const output: BuildOutput = {
    add(line, isStderr) {
      if (!isStderr) lastLine = line;
      const end = isStderr || STEP.test(line) ? null : APPENDED.exec(line);
      // Before the last step, a bare COMMIT is the program's word.
      if (end !== null && end.index > 0 && (end[0] !== "COMMIT" || number >= count)) {
        send({ $case: "stdout", value: Buffer.from(`${line.slice(0, end.index)}\n`) });
        return LAYER.test(end[0]) ? output.add(end[0], false) : undefined;
      }
      const [, stage, text] = (isStderr ? null : STEP.exec(line)) ?? [];
      const layer = isStderr ? undefined : LAYER.exec(line)?.[1];
      if (text !== undefined) steps.begin(stage === undefined ? undefined : Number(stage), text);
      else if (!isStderr && CACHED.test(line)) {
        cached = CACHED.exec(line)![1]!;
        send({ $case: "cachedLayer", value: cached });
        endStep(cached);
      } else if (layer !== undefined) {
        if (!cached.startsWith(layer)) send({ $case: "layer", value: layer });
        endStep(layer);
      } else if (isStderr) addError(line);
      else if (!NOISE.test(line) && !END.test(line)) send({ $case: "stdout", value: Buffer.from(`${line}\n`) });
    },
    imageId() {
      if (IMAGE_ID.test(lastLine)) return lastLine;
      throw new TswarmError("internal", "buildah has not reported the id of the image");
    },
    stageIds: () => results,
    error(code) {
      steps.resume();
      const said = original(problem);
      const hint = FAILED_WRITE.test(said) ? ". The disk is full, or it has failed." : "";
      const message = explainMissing(said) || `buildah ended with exit code ${code}`;
      return new TswarmError("invalid", failedRun(said) ?? message + hint);
    },
  };
  return output;
};
