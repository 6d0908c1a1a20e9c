// The values of variables in the lines of a Dockerfile. Pure.
import { type From, type Instruction, Keyword, Property, type PropertyInstruction } from "dockerfile-ast";
import { expandVariables } from "#node-agent/storage/images/image-settings.ts";
import { splitPair } from "#specs/quantities.ts";

export type LookUp = (name: string) => string | undefined;

export type VariableSources = {
  /** The build's arguments. */
  readonly args: Readonly<Record<string, string>>;
  /** The values of ARG before the first stage. */
  readonly global: LookUp;
  /** The lines NAME=VALUE of a base image. */
  readonly envOf: (image: string) => readonly string[];
};

/** The variables that ARG or ENV sets. The parser would read `ARG A B` like `ENV A B`, which gives A the value B. */
export const propertiesOf = (instruction: PropertyInstruction): Property[] => {
  if (instruction.getKeyword() !== Keyword.ARG) return instruction.getProperties();
  // biome-ignore lint/complexity/useLiteralKeys: these fields are protected
  const [document, escapeChar] = [instruction["document"], instruction["escapeChar"]];
  return instruction.getPropertyArguments().map((word) => new Property(document, escapeChar, word));
};

/** Calls `visit` for each instruction with the variables that it sees. They are only valid during the call. */
export const visitVariables = (
  stages: readonly (readonly Instruction[])[],
  { args, global, envOf }: VariableSources,
  visit: (instruction: Instruction, lookUp: LookUp) => void,
): void => {
  const envOfStage = new Map<string, ReadonlyMap<string, string>>();
  const argsOfStage = new Map<string, ReadonlyMap<string, string>>();
  for (const stage of stages) {
    const from = stage[0] as From;
    const image = expandVariables(from.getImage() ?? "", global);
    const env = new Map(envOfStage.get(image.toLowerCase()) ?? envOf(image).map((line) => splitPair(line)));
    const declared = new Map(argsOfStage.get(image.toLowerCase()));
    const lookUp: LookUp = (name) => env.get(name) ?? declared.get(name);
    for (const instruction of stage) {
      visit(instruction, lookUp);
      const keyword = instruction.getKeyword();
      if (keyword !== Keyword.ENV && keyword !== Keyword.ARG) continue;
      // All values of an instruction see the variables from before it.
      const values = propertiesOf(instruction as PropertyInstruction).map((property) => {
        const [name, value] = [property.getName(), property.getValue()];
        const isLiteral = property.getUnescapedValue()?.startsWith("'") === true;
        const written = value === null || isLiteral ? value : expandVariables(value, lookUp);
        const result =
          keyword === Keyword.ENV ? written : (args[name] ?? written ?? global(name) ?? declared.get(name));
        return [name, result ?? ""] as const;
      });
      for (const [name, value] of values) (keyword === Keyword.ENV ? env : declared).set(name, value);
    }
    const name = from.getBuildStage()?.toLowerCase() ?? "";
    envOfStage.set(name, env);
    argsOfStage.set(name, declared);
  }
};
