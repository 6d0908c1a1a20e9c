// Finds the images, secrets and SSH agents that a Dockerfile needs, and replaces the names of the images. Everything else is left to buildah.
import { posix } from "node:path";
import {
  DefaultVariables,
  type Dockerfile,
  DockerfileParser,
  type From,
  type Instruction,
  Keyword,
  type ModifiableInstruction,
} from "dockerfile-ast";
import { fieldError } from "#base/errors.ts";
import { expandVariables } from "#node-agent/images/image-settings.ts";
import { splitPair } from "#specs/quantities.ts";

type Range = NonNullable<ReturnType<From["getImageRange"]>>;
/** A place where the text names an image. */
type Reference = { readonly image: string; readonly range: Range };

export type ParsedDockerfile = {
  /** The number of instructions that are executed. */
  readonly steps: number;
  /** The images that the build needs, without those that it makes. */
  readonly images: readonly string[];
  /** The ids in `RUN --mount=type=secret`. */
  readonly secrets: readonly string[];
  /** Those of them that become variables, with the option `env`. */
  readonly secretVariables: readonly string[];
  /** The ids in `RUN --mount=type=ssh`. */
  readonly sshAgents: readonly string[];
  /** Returns the text with other names for these images, and without `--link`. */
  rename(nameOf: (image: string) => string): string;
};

const KEYWORDS: ReadonlySet<string> = new Set(Object.values(Keyword));

const check = (dockerfile: Dockerfile, text: string): readonly Instruction[] => {
  const instructions = dockerfile.getInstructions();
  const wrong = (reason: string): Error => fieldError("invalid", "dockerfile", reason, "Correct the Dockerfile");
  if (text === "") throw wrong("the Dockerfile cannot be empty");
  if (instructions.length === 0) throw wrong("dockerfile parse error: file with no instructions");
  for (const instruction of instructions) {
    const line = instruction.getRange().start.line + 1;
    const keyword = instruction.getKeyword();
    if (!KEYWORDS.has(keyword)) throw wrong(`dockerfile parse error on line ${line}: unknown instruction: ${keyword}`);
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

const flagsOf = (instruction: Instruction) => (instruction as Partial<ModifiableInstruction>).getFlags?.() ?? [];

/** The options of each `RUN --mount`. */
const mountsOf = (instruction: Instruction, expand: (value: string) => string): ReadonlyMap<string, string>[] =>
  flagsOf(instruction)
    .filter((flag) => flag.getName() === "mount")
    .map((flag) => expand(flag.getValue() ?? "").replaceAll(/["']/g, ""))
    .map((options) => new Map(options.split(",").map((option) => splitPair(option))));

/** Without an id, a secret has the name of its file. */
const secretId = (mount: ReadonlyMap<string, string>): string =>
  mount.get("id") ?? posix.basename(mount.get("target") ?? mount.get("dst") ?? mount.get("destination") ?? "");

/** `COPY --link` only makes BuildKit's cache more useful, and the buildah of Debian 12 refuses it. */
const linkFlags = (instruction: Instruction): Range[] =>
  flagsOf(instruction)
    .filter((flag) => flag.getName() === "link")
    .map((flag) => flag.getRange());

/** The images in `COPY --from` and `RUN --mount=from=`. */
const flagReferences = (instruction: Instruction): Reference[] =>
  flagsOf(instruction).flatMap((flag) => {
    const value = flag.getValue() ?? "";
    const range = flag.getValueRange();
    if (range === null) return [];
    if (flag.getName() === "from") return [{ image: value, range }];
    const found = flag.getName() === "mount" ? /(?:^|,)from=([^,]+)/.exec(value) : null;
    if (found === null) return [];
    const end = range.start.character + found.index + found[0].length;
    const start = { line: range.start.line, character: end - found[1]!.length };
    return [{ image: found[1]!, range: { start, end: { line: start.line, character: end } } }];
  });

/**
 * Reads a Dockerfile. Throws `invalid` if it has no instructions, unknown ones, or no stage `target`.
 * @param args values of ARG instructions
 */
export const parseDockerfile = (
  text: string,
  args: Readonly<Record<string, string>>,
  target: string,
): ParsedDockerfile => {
  const dockerfile = DockerfileParser.parse(text);
  const stages = stagesUpTo(check(dockerfile, text), target);
  const defaults = new Map<string, string>(DefaultVariables.map((name) => [name, ""]));
  for (const arg of dockerfile.getInitialARGs()) {
    const property = arg.getProperty();
    const value = property?.getValue();
    if (property && value)
      defaults.set(
        property.getName(),
        expandVariables(value, (name) => args[name] ?? defaults.get(name)),
      );
  }
  const expand = (value: string): string => expandVariables(value, (name) => args[name] ?? defaults.get(name));
  const made = new Set(["scratch"]);
  const references: Reference[] = [];
  for (const [i, stage] of stages.entries()) {
    const from = stage[0] as From;
    const candidates = [
      { image: expand(from.getImage() ?? ""), range: from.getImageRange()! },
      ...stage.flatMap(flagReferences),
    ];
    for (const reference of candidates) {
      const name = reference.image.toLowerCase();
      if (name !== "" && !made.has(name) && !/^\d+$/.test(name)) references.push(reference);
    }
    made.add(String(i)).add(from.getBuildStage()?.toLowerCase() ?? "");
  }
  const mounts = stages.flat().flatMap((instruction) => mountsOf(instruction, expand));
  const ofType = (type: string) => mounts.filter((mount) => mount.get("type") === type);
  return {
    secrets: [...new Set(ofType("secret").map(secretId))],
    secretVariables: ofType("secret")
      .filter((mount) => mount.has("env"))
      .map(secretId),
    sshAgents: [...new Set(ofType("ssh").map((mount) => mount.get("id") ?? "default"))],
    steps: stages.flat().length,
    images: [...new Set(references.map(({ image }) => image))],
    rename(nameOf) {
      const lines = text.split("\n");
      const changes = [
        ...references.map(({ image, range }) => ({ range, written: nameOf(image) })),
        ...dockerfile
          .getInstructions()
          .flatMap(linkFlags)
          .map((range) => ({ range, written: "" })),
      ];
      // From the end, so that the other positions stay right.
      const last = changes.toSorted(
        (a, b) => b.range.start.line - a.range.start.line || b.range.start.character - a.range.start.character,
      );
      for (const { written, range } of last) {
        const line = lines[range.start.line]!;
        lines[range.start.line] = line.slice(0, range.start.character) + written + line.slice(range.end.character);
      }
      return lines.join("\n");
    },
  };
};
