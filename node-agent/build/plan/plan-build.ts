// Turns a Dockerfile, the build's arguments and the settings of its bases into stages. All variables are replaced here.
import { fieldError } from "#base/errors.ts";
import { ownValue } from "#base/own-value.ts";
import { type ImageSettings, pairsOf, settingsChange } from "#node-agent/storage/images/image-settings.ts";
import { parsePlatform, platformText } from "#node-agent/storage/images/platform.ts";
import { storedName } from "#node-agent/storage/images/reference.ts";
import type { BuildStart } from "#proto/gen/node.ts";
import { expandDocument, expandWord, type LookUp } from "#specs/dockerfile/expand.ts";
import {
  flagOf,
  type Instruction,
  parseDockerfile,
  quotedWords,
  splitWords,
  wrongLine,
} from "#specs/dockerfile/parse.ts";
import { splitPair } from "#specs/quantities.ts";
import { planCopy } from "./plan-copy.ts";
import { planRun } from "./plan-run.ts";
import type { Action, BaseImage, Configuration, Origin, Scope, Stage, Step } from "./steps.ts";

export type PlanOptions = Pick<BuildStart, "args" | "labels" | "target" | "platform" | "contexts" | "isClassic">;

export type Plan = {
  /** The ARG instructions before the first stage. */
  readonly globals: readonly string[];
  /** Those that the build needs, each after the ones that it reads. The last one is the target. */
  readonly stages: readonly Stage[];
};

/** @param platform empty if the user has named none */
export type FindBase = (image: string, platform: string, user: Instruction) => BaseImage;

/** The name of the main context among the folders of a client. */
export const CONTEXT = "context";

const DEFAULT_PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

type Written = {
  readonly from: Instruction;
  readonly image: string;
  readonly name: string;
  readonly body: Instruction[];
};

const stageOf = (from: Instruction): Written => {
  const [image = "", as = "AS", name = "", ...more] = splitWords(from.rest);
  if (as.toUpperCase() !== "AS" || more.length > 0 || (name === "" && image !== from.rest))
    throw wrongLine(from.line, "FROM requires either one or three arguments", "Write FROM IMAGE AS NAME");
  if (!/^(?:[a-z][\w.-]*)?$/i.test(name))
    throw wrongLine(
      from.line,
      `invalid name for build stage: "${name}"`,
      "Use a letter, and then letters, digits, -, _ and .",
    );
  return { from, image, name: name.toLowerCase(), body: [] };
};

const splitStages = (text: string): { readonly globals: Instruction[]; readonly written: Written[] } => {
  const wrong = (reason: string): Error => fieldError("invalid", "dockerfile", reason, "Begin it with FROM");
  if (text === "") throw wrong("the Dockerfile cannot be empty");
  const [globals, written]: [Instruction[], Written[]] = [[], []];
  for (const instruction of parseDockerfile(text))
    if (instruction.keyword === "FROM") written.push(stageOf(instruction));
    else (written.at(-1)?.body ?? globals).push(instruction);
  if (written.length + globals.length === 0) throw wrong("dockerfile parse error: file with no instructions");
  if (written.length === 0 || globals.some(({ keyword }) => keyword !== "ARG"))
    throw wrong("no build stage in current context");
  return { globals, written };
};

const platformVariables = (prefix: string, text: string): [string, string][] => {
  const platform = parsePlatform(text);
  const { os, architecture, variant } = platform;
  const values = { PLATFORM: platformText(platform), OS: os, OSVERSION: "", ARCH: architecture, VARIANT: variant };
  return Object.entries(values).map(([name, value]) => [prefix + name, value]);
};

/** Sets the variables of ARG. One without any value stays unset. */
const declare = (instruction: Instruction, variables: Map<string, string>, given: LookUp, inherited: LookUp): void => {
  for (const word of quotedWords(instruction)) {
    const [name, written] = splitPair(word);
    if (name === "") throw wrongLine(instruction.line, "ARG names can not be blank");
    const own = (): string => expandWord(written, (other) => variables.get(other), instruction.escapeCharacter);
    const value = given(name) ?? (word.includes("=") ? own() : inherited(name));
    if (value !== undefined) variables.set(name, value);
  }
};

type Base = Stage["base"] | Origin;

/** A context as a base is a copy of its files. */
const copyOf = (origin: Origin): Step => {
  const selection = { path: "", hasWildcards: false, excludes: [] };
  const sources = [{ kind: "files", origin, selection, unpacks: false } as const];
  return { text: "COPY . /", isTrigger: true, action: { kind: "copy", sources, target: "/", chown: "", chmod: "" } };
};

class Planner {
  readonly stages: Stage[] = [];
  readonly #written: readonly Written[];
  readonly #options: PlanOptions;
  readonly #findBase: FindBase;
  readonly #globals: Map<string, string>;
  readonly #planned = new Map<number, Stage>();
  readonly #given: LookUp = (name) => ownValue(this.#options.args, name);

  constructor(written: readonly Written[], globals: readonly Instruction[], options: PlanOptions, findBase: FindBase) {
    [this.#written, this.#options, this.#findBase] = [written, options, findBase];
    const predefined: [string, string][] = [
      ...platformVariables("BUILD", ""),
      ...platformVariables("TARGET", options.platform),
      ["TARGETSTAGE", options.target || written.at(-1)!.name || "default"],
    ];
    this.#globals = new Map(predefined.map(([name, value]) => [name, this.#given(name) ?? value]));
    for (const instruction of globals) declare(instruction, this.#globals, this.#given, () => undefined);
  }

  /** The last stage with this name or number. -1 if there is none. */
  indexOf(name: string, before = this.#written.length): number {
    if (/^\d+$/.test(name)) return Number(name);
    return this.#written.findLastIndex((other, i) => i < before && other.name === name.toLowerCase());
  }

  stage(index: number): Stage {
    return this.#planned.getOrInsertComputed(index, () => {
      const { from, name, body } = this.#written[index]!;
      const expand = (word: string): string =>
        expandWord(word, (other) => this.#globals.get(other), from.escapeCharacter);
      const platform = expand(flagOf(from, "platform") ?? "") || this.#options.platform;
      const replacement = this.#context(name, platform, from);
      if (replacement !== undefined) return this.#plan(from.text, replacement, [], index, platform);
      const image = expand(this.#written[index]!.image);
      if (image === "")
        throw wrongLine(from.line, `base name (${from.rest}) should not be blank`, "Give its ARG a value");
      const earlier = /^\d+$/.test(image) ? -1 : this.indexOf(image, index);
      const base = earlier < 0 ? this.#outside(image, platform, from) : { stage: this.stage(earlier) };
      return this.#plan(from.text, base, body, index, platform);
    });
  }

  /** The named context that takes the place of a stage or an image. */
  #context(name: string, platform: string, user: Instruction): Base {
    const isMeant = (other: string): boolean => (storedName(other) ?? other) === (storedName(name) ?? name);
    const [, value] = Object.entries(this.#options.contexts).find(([other]) => isMeant(other)) ?? [];
    if (value === undefined) return undefined;
    const [, folder, image] = /^local:(.+)|^docker-image:\/\/(.+)/s.exec(value) ?? [];
    if (folder !== undefined) return { folder };
    if (image !== undefined) return { image: this.#findBase(image, platform, user) };
    throw fieldError(
      "unsupported",
      "--build-context",
      `tswarm can't read ${value}`,
      "Use a folder, or docker-image://NAME",
    );
  }

  #outside(name: string, platform: string, user: Instruction): Base {
    return (
      this.#context(name, platform, user) ??
      (name === "scratch" ? undefined : { image: this.#findBase(name, platform, user) })
    );
  }

  #originOf(from: string | undefined, index: number, user: Instruction): Origin {
    if (from === undefined) return { folder: CONTEXT };
    const earlier = this.indexOf(from, index);
    if (earlier >= 0 && earlier < index) return { stage: this.stage(earlier) };
    if (this.indexOf(from) >= 0) throw wrongLine(user.line, `invalid from flag value ${from}`, "Name an earlier stage");
    const base = this.#outside(from, this.#options.platform, user);
    if (base !== undefined && "folder" in base) return base;
    return { stage: { text: "", base, steps: [], configuration: {}, variables: new Map() } };
  }

  #actionOf(instruction: Instruction, scope: Scope, change: ImageSettings | undefined): Action | undefined {
    if (instruction.keyword === "RUN") return planRun(instruction, scope);
    if (["COPY", "ADD"].includes(instruction.keyword)) return planCopy(instruction, scope);
    const user = this.#options.isClassic ? "" : (scope.settings.User ?? "");
    return change?.WorkingDir === undefined ? undefined : { kind: "workdir", path: change.WorkingDir, user };
  }

  #plan(text: string, given: Base, body: readonly Instruction[], index: number, platform: string): Stage {
    const [base, first] = given && "folder" in given ? [undefined, [copyOf(given)]] : [given, []];
    const parent = base && "stage" in base ? base.stage : undefined;
    const before: Configuration = (base && "image" in base ? base.image : parent)?.configuration ?? {
      ...parsePlatform(platform),
      config: { WorkingDir: "/" },
    };
    const { OnBuild: triggers, ...inherited } = before.config ?? {};
    const env = inherited.Env ?? [];
    let settings: ImageSettings = {
      ...inherited,
      Env: env.some((line) => line.startsWith("PATH=")) ? env : [...env, DEFAULT_PATH],
    };
    const variables = new Map([...(parent?.variables ?? []), ...settings.Env!.map(splitPair)]);
    const lookUp: LookUp = (name) => variables.get(name);
    let [author, hasOwnCommand] = [before.author, false];
    const stepOf = (instruction: Instruction, isTrigger: boolean): Step => {
      const { keyword, line, escapeCharacter } = instruction;
      const scope: Scope = {
        settings,
        variables,
        expand: (word) => expandWord(word, lookUp, escapeCharacter),
        expandDocument: (content) => expandDocument(content, lookUp),
        originOf: (from) => this.#originOf(from, index, instruction),
      };
      const change = settingsChange(settings, instruction, lookUp, hasOwnCommand);
      const action = this.#actionOf(instruction, scope, change);
      if (keyword === "ARG") declare(instruction, variables, this.#given, (name) => this.#globals.get(name));
      if (keyword === "ENV") for (const [name, value] of pairsOf(instruction, lookUp)) variables.set(name, value);
      if (keyword === "MAINTAINER") author = instruction.rest;
      hasOwnCommand ||= keyword === "CMD";
      settings = { ...settings, ...change };
      return { text: instruction.text, line, isTrigger, change, action };
    };
    const steps = [
      ...first,
      ...(triggers ?? [])
        .flatMap(parseDockerfile)
        .map((trigger) => stepOf({ ...trigger, line: this.#written[index]!.from.line }, true)),
      ...body.map((instruction) => stepOf(instruction, false)),
    ];
    const { architecture, variant } = before;
    const configuration = { architecture, ...(variant && { variant }), ...(author && { author }), config: settings };
    const stage: Stage = { text, base, steps, configuration, variables };
    this.stages.push(stage);
    return stage;
  }
}

const withLabels = (stage: Stage, labels: PlanOptions["labels"]): Stage => {
  const { config } = stage.configuration;
  const steps = Object.entries(labels).map(
    ([name, value]): Step => ({
      text: `LABEL ${name}=${value}`,
      isTrigger: false,
      change: { Labels: { [name]: value } },
    }),
  );
  if (steps.length === 0) return stage;
  const configuration = { ...stage.configuration, config: { ...config, Labels: { ...config?.Labels, ...labels } } };
  return { ...stage, steps: [...stage.steps, ...steps], configuration };
};

/** Throws `invalid` for a wrong Dockerfile or target, and the errors of `findBase`. */
export const planBuild = (text: string, options: PlanOptions, findBase: FindBase): Plan => {
  const { globals, written } = splitStages(text);
  const planner = new Planner(written, globals, options, findBase);
  const target = options.target === "" ? written.length - 1 : planner.indexOf(options.target);
  if (written[target] === undefined) {
    const reason = `target stage "${options.target}" could not be found`;
    const names = written.flatMap(({ name }) => name || []).join(", ");
    throw fieldError(
      "invalid",
      "target",
      reason,
      names ? `Use one of ${names}` : "Name a stage with `FROM image AS name`",
    );
  }
  for (let index = options.isClassic ? 0 : target; index <= target; index++) planner.stage(index);
  const stages = planner.stages.with(-1, withLabels(planner.stages.at(-1)!, options.labels));
  return { globals: globals.map((instruction) => instruction.text), stages };
};
