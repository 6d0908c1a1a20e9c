// Finds the images, secrets and SSH agents that a Dockerfile needs, and rewrites it for buildah.
import { hash, randomUUID } from "node:crypto";
import {
  DefaultVariables,
  type Dockerfile,
  DockerfileParser,
  type From,
  type Instruction,
  Keyword,
  type Onbuild,
} from "dockerfile-ast";
import { fieldError } from "#base/errors.ts";
import { limitTime } from "#base/node/limit-time.ts";
import { expandVariables } from "#node-agent/storage/images/image-settings.ts";
import { ADDED_OPTIONS, BIND_OPTIONS, type BindMount, bindMountsOf, downloadingStages } from "./bind-mounts.ts";
import { keyStep, keySteps, triggerKey, triggerMounts } from "./cache-keys.ts";
import { INLINE_FILES, type InlineFile, replaceHeredocs } from "./heredocs.ts";
import { flagReferences, flagsOf, type Range, type Reference } from "./instruction-flags.ts";
import { type MountOptions, mountForBuildah, optionsOf, secretId } from "./mount-options.ts";
import { withRealTargets } from "./mount-targets.ts";
import { copiesNothing, type ListFolder } from "./optional-copies.ts";
import { type CommandShells, commandShells } from "./shell-commands.ts";
import { type LookUp, propertiesOf, type VariableSources, visitVariables } from "./stage-variables.ts";
import { chownedWorkdirs, ownTriggers, planStages, SPARE_PORT, type StagePlan } from "./steps.ts";

type Variables = Readonly<Record<string, string>>;
type Change = { readonly written: string; readonly range: Range };

export type ParsedDockerfile = {
  /** The ARG instructions before the first stage. */
  readonly globalArgs: readonly string[];
  /** See steps.ts. */
  stages(): StagePlan[];
  /** The images that the build needs, without those that it makes. */
  readonly images: readonly string[];
  /** The ids in `RUN --mount=type=secret`. */
  readonly secrets: readonly string[];
  /** Those of them that become variables, with the option `env`. */
  readonly secretVariables: readonly string[];
  /** The ids in `RUN --mount=type=ssh`. */
  readonly sshAgents: readonly string[];
  /** The paths in the context on which the files of `RUN --mount=type=bind` depend. */
  readonly mountedPaths: readonly string[];
  /**
   * Returns the text for buildah: with other names for the images, and without what the buildah of Debian 12 refuses.
   * @param digests of `mountedPaths`, see context-digest.ts
   * @param ending instructions that follow those of the target stage
   */
  rewrite(nameOf: (image: string) => string, digests: ReadonlyMap<string, string>, ending?: readonly string[]): string;
  /** See cache-keys.ts. `digests` must have the whole context, ".", if the instructions mount files. */
  triggerKey(
    triggers: readonly string[],
    nameOf: (image: string) => string,
    digests: ReadonlyMap<string, string>,
  ): string;
  /** The files that this text needs, see heredocs.ts. */
  inlineFiles(): InlineFile[];
  /** See shell-commands.ts. @param stage its index; default: the last one */
  commandShells(shellOf: (image: string) => readonly string[] | undefined, stage?: number): CommandShells;
  /** Returns an instruction of this text without the digests, and with its here-documents as the user began them. */
  original(instruction: string): string;
};

/** They are repeated in each stage, so a small Dockerfile could become huge. */
const MAX_INHERITED_ARGS = 200;

/** For Docker a single CR is data, and for dockerfile-ast the end of a line. Texts have no zero bytes. */
const hideReturns = (text: string): string => text.replace(/\r(?!\n)/g, "\0");
/** dockerfile-ast takes `<<` for a here-document even in quotes, and would skip all later lines. Texts have no lone surrogates. */
const hideShifts = (text: string): string => text.replace(/<(?=<)/g, "\udc00");
const restoreHidden = (text: string): string => text.replaceAll("\0", "\r").replace(/\udc00/gu, "<");

const KEYWORDS: ReadonlySet<string> = new Set(Object.values(Keyword));

/** Docker refuses all others without arguments. buildah ignores some of them, and crashes for `ARG`. */
const MAY_BE_EMPTY: readonly string[] = [Keyword.CMD, Keyword.ENTRYPOINT, Keyword.RUN];

const checkArguments = (instruction: Instruction): void => {
  const keyword = instruction.getKeyword();
  const trigger = keyword === Keyword.ONBUILD ? (instruction as Onbuild).getTriggerInstruction() : null;
  if (trigger !== null) checkArguments(trigger);
  if (instruction.getArguments().length > 0 || MAY_BE_EMPTY.includes(keyword)) return;
  const line = instruction.getRange().start.line + 1;
  const reason = `dockerfile parse error on line ${line}: ${keyword} requires at least one argument`;
  throw fieldError("invalid", "dockerfile", reason, "Complete the instruction, or remove it");
};

const check = (dockerfile: Dockerfile, text: string): readonly Instruction[] => {
  const instructions = dockerfile.getInstructions();
  const wrong = (reason: string): Error => fieldError("invalid", "dockerfile", reason, "Correct the Dockerfile");
  if (text === "") throw wrong("the Dockerfile cannot be empty");
  if (instructions.length === 0) throw wrong("dockerfile parse error: file with no instructions");
  for (const instruction of instructions) {
    const line = instruction.getRange().start.line + 1;
    const keyword = instruction.getKeyword();
    if (!KEYWORDS.has(keyword)) throw wrong(`dockerfile parse error on line ${line}: unknown instruction: ${keyword}`);
    checkArguments(instruction);
  }
  const first = instructions.find((instruction) => instruction.getKeyword() !== Keyword.ARG);
  if (first?.getKeyword() !== Keyword.FROM) throw wrong("no build stage in current context: it must begin with FROM");
  return instructions;
};

/** The stages up to the target, which is a name or a number. */
const stagesUpTo = (instructions: readonly Instruction[], target: string): (readonly Instruction[])[] => {
  const stages: Instruction[][] = [];
  for (const instruction of instructions) {
    if (instruction.getKeyword() === Keyword.FROM) stages.push([]);
    stages.at(-1)?.push(instruction);
  }
  if (target === "") return stages;
  const names = stages.map(([from]) => (from as From).getBuildStage()?.toLowerCase());
  const at = names.includes(target.toLowerCase()) ? names.lastIndexOf(target.toLowerCase()) : Number(target);
  if (Number.isInteger(at) && at >= 0 && at < stages.length) return stages.slice(0, at + 1);
  const reason = `target stage "${target}" could not be found`;
  throw fieldError("invalid", "target", reason, "Name a stage with `FROM image AS name`");
};

/** The options of each `RUN --mount`. */
const mountsOf = (instruction: Instruction, expand: (value: string) => string): MountOptions[] =>
  flagsOf(instruction)
    .filter((flag) => flag.getName() === "mount")
    .map((flag) => optionsOf(expand(flag.getValue() ?? "")));

/**
 * The buildah of Debian 12 refuses these. `COPY --link` only helps BuildKit's cache, builds have the node's network anyway, and
 * `HEALTHCHECK --start-interval` only changes how soon a container is found healthy.
 */
const needlessFlags = (instruction: Instruction): Change[] =>
  flagsOf(instruction)
    .filter((flag) =>
      /^(?:link=|start-interval=|network=(?:default|host)$)/.test(`${flag.getName()}=${flag.getValue()}`),
    )
    .map((flag) => ({ range: flag.getRange(), written: "" }));

/** Returns the text with these changes. Each is within a line. */
const changed = (text: string, changes: readonly Change[]): string => {
  const lines = text.split("\n");
  // From the end, so that the other positions stay right.
  const last = changes.toSorted(
    (a, b) => b.range.start.line - a.range.start.line || b.range.start.character - a.range.start.character,
  );
  for (const { written, range } of last) {
    const line = lines[range.start.line]!;
    lines[range.start.line] = line.slice(0, range.start.character) + written + line.slice(range.end.character);
  }
  return lines.join("\n");
};

const withMountsForBuildah = (text: string): string => {
  const flags = DockerfileParser.parse(text).getInstructions().flatMap(flagsOf);
  const mounts = flags.filter((flag) => flag.getName() === "mount" && flag.getValue());
  return changed(
    text,
    mounts.map((flag) => ({ range: flag.getValueRange()!, written: mountForBuildah(flag.getValue()!) })),
  );
};

const appended = (instruction: Instruction, written: string): Change => {
  const { end } = instruction.getRange();
  return { range: { start: end, end }, written };
};

const appendedLines = (instruction: Instruction, lines: readonly string[]): Change =>
  appended(instruction, lines.map((line) => `\n${line}`).join(""));

/** The last instruction may end with the escape character, and would then continue in a line that is added. */
const withoutLastContinuation = (text: string, escapeCharacter: string): Change[] => {
  const lines = text.split("\n").map((line) => line.trimEnd());
  const line = lines.findLastIndex((other) => other !== "" && !other.trimStart().startsWith("#"));
  if (!lines[line]!.endsWith(escapeCharacter)) return [];
  const character = lines[line]!.length;
  return [{ range: { start: { line, character: character - 1 }, end: { line, character } }, written: "" }];
};

/** buildah refuses EXPOSE if all its variables are empty. So it gets the spare port too. */
const withSparePort = (instruction: Instruction): Change[] =>
  instruction.getKeyword() === Keyword.EXPOSE && instruction.getTextContent().includes("$")
    ? [appended(instruction, ` ${SPARE_PORT}`)]
    : [];

/** A folder without files in the context `INLINE_FILES`. */
export const EMPTY_FOLDER = "empty";
const CREATE_WORKDIR = `COPY --from=${INLINE_FILES} ${EMPTY_FOLDER} ./`;

/** Such a step copies the empty folder instead, and keeps its flags. The number of slashes tells the steps apart in the output. */
const withoutEmptyCopies = (instructions: readonly Instruction[], list: ListFolder): (Change & { before: string })[] =>
  instructions
    .filter((instruction) => copiesNothing(instruction, list))
    .map((copy, i) => ({
      range: copy.getArgumentsRange()!,
      written: `--from=${INLINE_FILES} ${EMPTY_FOLDER}${"/".repeat(i)} /`,
      before: copy.getArgumentsContent()!,
    }));

/** buildah crashes for the number of a stage that does not exist. */
const checkReference = ({ image, range }: Reference, stage: number): void => {
  if (/^\d{1,4}$/.test(image) && Number(image) >= stage)
    throw fieldError(
      "invalid",
      `dockerfile, line ${range.start.line + 1}`,
      `invalid from flag value ${image}: index out of bounds`,
      "Name an earlier stage",
    );
};

/** Docker ignores the case of the names of stages, and buildah doesn't. */
const lowerCaseName = (from: From): Change[] => {
  const range = from.getBuildStageRange();
  return range === null ? [] : [{ range, written: from.getBuildStage()!.toLowerCase() }];
};

/** For each stage, the ARG instructions of the stages on which it is based. Docker passes them on, and buildah doesn't. */
const inheritedArgs = (stages: readonly (readonly Instruction[])[], expand: (value: string) => string): string[][] => {
  const ofStage = new Map<string, readonly string[]>();
  return stages.map((stage) => {
    const from = stage[0] as From;
    const inherited = [...(ofStage.get(expand(from.getImage() ?? "").toLowerCase()) ?? [])];
    const own = stage.filter((instruction) => instruction.getKeyword() === Keyword.ARG);
    if (inherited.length > MAX_INHERITED_ARGS) {
      const reason = `a stage inherits more than ${MAX_INHERITED_ARGS} ARG instructions`;
      throw fieldError("invalid", "dockerfile", reason, "Declare arguments in the stages that use them");
    }
    ofStage.set(from.getBuildStage()?.toLowerCase() ?? "", [...inherited, ...own.map((arg) => arg.getTextContent())]);
    return inherited;
  });
};

/** The places that name images, and the changes that let buildah find the stages that other places name. */
const referencesOf = (
  stages: readonly (readonly Instruction[])[],
  expand: (value: string) => string,
): { references: Reference[]; stageNames: Change[] } => {
  const made = new Set(["scratch", INLINE_FILES]);
  const references: Reference[] = [];
  const stageNames: Change[] = [];
  for (const [i, stage] of stages.entries()) {
    const from = stage[0] as From;
    const candidates = [
      { image: expand(from.getImage() ?? ""), range: from.getImageRange()! },
      ...stage.flatMap(flagReferences),
    ];
    for (const reference of candidates) {
      checkReference(reference, i);
      const name = reference.image.toLowerCase();
      if (name === "" || /^\d+$/.test(name)) continue;
      // With a variable in the name, buildah would skip the stage as unused.
      if (made.has(name)) stageNames.push({ range: reference.range, written: name });
      else references.push(reference);
    }
    stageNames.push(...lowerCaseName(from));
    made.add(String(i)).add(from.getBuildStage()?.toLowerCase() ?? "");
  }
  return { references, stageNames };
};

/** The files are kept in memory, and a few variables can make each of them huge. */
const MAX_INLINE_LENGTH = 16 << 20;

const expandFiles = (
  files: readonly InlineFile[],
  stages: readonly (readonly Instruction[])[],
  sources: VariableSources,
): InlineFile[] => {
  const ofLine = Map.groupBy(files, ({ line }) => line);
  const found: InlineFile[] = [];
  let length = 0;
  visitVariables(stages, sources, (instruction, lookUp) => {
    for (const file of ofLine.get(instruction.getRange().start.line) ?? []) {
      const text = file.isExpanded ? expandVariables(file.text, lookUp) : file.text;
      length += text.length;
      if (length > MAX_INLINE_LENGTH) {
        const reason = `its here-documents have more than ${MAX_INLINE_LENGTH} characters`;
        throw fieldError("invalid", "dockerfile", reason, "Copy large files from the context");
      }
      found.push({ ...file, text: restoreHidden(text) });
    }
  });
  return found;
};

const parse = (
  written: string,
  args: Variables,
  target: string,
  {
    predefined = {},
    isClassic = false,
    listFolder,
    generation = 0,
    envOf = () => [],
    triggersOf = () => [],
  }: ParseOptions,
): ParsedDockerfile => {
  const { text: replaced, files, originals } = replaceHeredocs(hideReturns(written));
  const text = hideShifts(replaced);
  const dockerfile = DockerfileParser.parse(text);
  const stages = stagesUpTo(check(dockerfile, text), target);
  const defaults = new Map<string, string>(DefaultVariables.map((name) => [name, ""]));
  for (const [name, value] of Object.entries(predefined)) defaults.set(name, value);
  for (const property of dockerfile.getInitialARGs().flatMap(propertiesOf)) {
    const value = property.getValue();
    if (value || (value === "" && !defaults.has(property.getName())))
      defaults.set(
        property.getName(),
        expandVariables(value, (name) => args[name] ?? defaults.get(name)),
      );
  }
  const global: LookUp = (name) => args[name] ?? defaults.get(name);
  const expand = (value: string): string => expandVariables(value, global);
  const { references, stageNames } = referencesOf(stages, expand);
  const mounts = stages.flat().flatMap((instruction) => mountsOf(instruction, expand));
  const images = new Set(references.map(({ image }) => image));
  const downloading = downloadingStages(stages, { args, global, envOf, triggersOf });
  const binds = bindMountsOf(stages, images, downloading);
  const inherited = inheritedArgs(stages, expand);
  const workdirs = isClassic ? stages.flatMap(chownedWorkdirs) : [];
  const added = new Map<Instruction, readonly string[]>([
    ...stages.map(([from], i) => [from!, inherited[i]!] as const),
    ...workdirs.map((workdir) => [workdir, [CREATE_WORKDIR]] as const),
  ]);
  const hasImage = (from: From): boolean => images.has(expand(from.getImage() ?? ""));
  const instructions = [...dockerfile.getInitialARGs(), ...stages.flat()];
  for (const [before, step] of keySteps(instructions, { args, predefined, generation, hasImage }))
    added.set(before, [step, ...(added.get(before) ?? [])]);
  /** The ONBUILD instructions of the stages that may become bases, by their last instruction. A key step follows that. */
  const triggersAt = new Map(
    stages
      .slice(0, -1)
      .map((stage) => [stage.at(-1)!, ownTriggers(stage)] as const)
      .filter(([, triggers]) => triggers.length > 0),
  );
  const addedAfter = (step: Instruction): number => (added.get(step)?.length ?? 0) + Number(triggersAt.has(step));
  const emptyCopies = listFolder && !isClassic ? withoutEmptyCopies(stages.flat(), listFolder) : [];
  const globalArgs = dockerfile.getInitialARGs().map((arg) => restoreHidden(arg.getTextContent()));
  const ofType = (type: string) => mounts.filter((mount) => mount.get("type") === type);
  const variables = [Object.entries(args).sort(), predefined, globalArgs];
  const inputsOf = (nameOf: (image: string) => string): unknown[] => [[...images].map(nameOf), ...variables, files];
  const keyOf: ParsedDockerfile["triggerKey"] = (triggers, nameOf, digests) => {
    const downloads = triggerMounts(triggers).some((mount) => downloading.has(mount.get("from")?.toLowerCase() ?? ""));
    const shown = downloads ? randomUUID() : [digests.get("."), text, inputsOf(nameOf)];
    return triggerKey(triggers, { variables, files: shown, generation });
  };
  return {
    triggerKey: keyOf,
    secrets: [...new Set(ofType("secret").map(secretId))],
    secretVariables: ofType("secret")
      .filter((mount) => mount.has("env"))
      .map(secretId),
    sshAgents: [...new Set(ofType("ssh").map((mount) => mount.get("id") ?? "default"))],
    globalArgs,
    stages: () => planStages(stages, { expand, triggersOf, addedAfter }),
    images: [...images],
    mountedPaths: [...new Set(binds.flatMap(({ path }) => path ?? []))],
    rewrite(nameOf, digests, ending = []) {
      const inputs = JSON.stringify(inputsOf(nameOf));
      const marked = ({ end, path, earlier }: BindMount): Change => {
        const digest = hash("sha256", `${path === undefined ? "" : digests.get(path)} ${earlier} ${earlier && inputs}`);
        return { range: { start: end, end }, written: BIND_OPTIONS + digest };
      };
      const renamed = changed(text, [
        // Of changes at the same place, the first one ends up last.
        appendedLines(stages.flat().at(-1)!, ending),
        ...(ending.length > 0 ? withoutLastContinuation(text, dockerfile.getEscapeCharacter()) : []),
        ...references.map(({ image, range }) => ({ range, written: nameOf(image) })),
        ...dockerfile.getInstructions().flatMap(needlessFlags),
        ...binds.map(marked),
        ...stageNames,
        ...emptyCopies,
        ...[...triggersAt].map(([last, triggers]) => appendedLines(last, [keyStep(keyOf(triggers, nameOf, digests))])),
        ...[...added].map(([before, lines]) => appendedLines(before, lines)),
        ...stages.flat().flatMap(withSparePort),
      ]);
      return restoreHidden(withMountsForBuildah(renamed));
    },
    inlineFiles: () => (files.length === 0 ? [] : expandFiles(files, stages, { args, global, envOf })),
    commandShells: (shellOf, stage = stages.length) => commandShells(stages.slice(0, stage + 1), expand, shellOf),
    original: (instruction) =>
      [...originals, ...emptyCopies.map(({ written, before }) => [written, before] as const)].reduce(
        (shown, [ours, theirs]) => shown.replace(ours, () => theirs),
        withRealTargets(instruction).replace(ADDED_OPTIONS, "").replace(` ${SPARE_PORT}`, ""),
      ),
  };
};

/** Ordinary Dockerfiles take some milliseconds. One with a very long line can take hours. */
const LIMIT_MS = 2_000;

const tooSlow = (cause: unknown): Error =>
  fieldError("invalid", "dockerfile", "reading it takes too long", "Write fewer and shorter instructions", cause);

export type ParseOptions = {
  /** Variables that need no ARG before the first stage, such as TARGETARCH. */
  readonly predefined?: Variables;
  /** WORKDIR creates its folder for root, as with Docker's classic builder. */
  readonly isClassic?: boolean;
  /** With this, patterns of COPY need not match. */
  readonly listFolder?: ListFolder;
  /** See cache-generations.ts. */
  readonly generation?: number;
  /** Returns the lines NAME=VALUE of a base image. */
  readonly envOf?: (image: string) => readonly string[];
  /** Returns the ONBUILD instructions of a base image. */
  readonly triggersOf?: (image: string) => readonly string[];
  readonly limitMs?: number;
};

/**
 * Reads a Dockerfile. Throws `invalid` if it has no instructions, unknown ones, or no stage `target`, or if it takes too long.
 * @param args values of ARG instructions
 */
export const parseDockerfile = (
  text: string,
  args: Variables,
  target: string,
  options: ParseOptions = {},
): ParsedDockerfile => {
  const limited = <T>(work: () => T): T => limitTime(work, options.limitMs ?? LIMIT_MS, tooSlow);
  const parsed = limited(() => parse(text, args, target, options));
  return {
    ...parsed,
    rewrite: (nameOf, digests, ending) => limited(() => parsed.rewrite(nameOf, digests, ending)),
    triggerKey: (triggers, nameOf, digests) => limited(() => parsed.triggerKey(triggers, nameOf, digests)),
    commandShells: (shellOf, stage) => limited(() => parsed.commandShells(shellOf, stage)),
    stages: () => limited(parsed.stages),
    inlineFiles: () => limited(parsed.inlineFiles),
  };
};
