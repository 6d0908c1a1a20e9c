// Docker runs the shell form of CMD and ENTRYPOINT with the shell that SHELL has set before. buildah always writes /bin/sh -c, so
// this module corrects the settings of the finished image. Pure.
import { type From, type Instruction, Keyword } from "dockerfile-ast";

type Words = readonly string[];

/** The shell of each command that the Dockerfile has in shell form. */
export type CommandShells = { Cmd?: Words | undefined; Entrypoint?: Words | undefined };
export type Commands = { readonly Cmd?: Words | null; readonly Entrypoint?: Words | null };

type StageShells = CommandShells & { Shell?: Words | undefined };

/** Undefined if the instruction has the shell form. */
const jsonWords = (instruction: Instruction): Words | undefined => {
  try {
    const text = instruction.getArguments().map((argument) => argument.getValue());
    const parsed: unknown = JSON.parse(text.join(" "));
    return Array.isArray(parsed) ? parsed.map(String) : undefined;
  } catch {
    return undefined;
  }
};

/**
 * Returns the shells for the commands of the last stage.
 * @param expand replaces the variables in FROM
 * @param shellOf returns the shell of a base image, if it has set one
 */
export const commandShells = (
  stages: readonly (readonly Instruction[])[],
  expand: (text: string) => string,
  shellOf: (image: string) => Words | undefined,
): CommandShells => {
  const ofStage = new Map<string | undefined, StageShells>();
  let shells: StageShells = {};
  for (const stage of stages) {
    const from = stage[0] as From;
    const base = expand(from.getImage() ?? "");
    shells = { ...(ofStage.get(base.toLowerCase()) ?? { Shell: shellOf(base) }) };
    for (const instruction of stage) {
      const keyword = instruction.getKeyword();
      if (keyword === Keyword.SHELL) shells.Shell = jsonWords(instruction);
      if (keyword === Keyword.CMD) shells.Cmd = jsonWords(instruction) ? undefined : shells.Shell;
      if (keyword === Keyword.ENTRYPOINT) shells.Entrypoint = jsonWords(instruction) ? undefined : shells.Shell;
    }
    ofStage.set(from.getBuildStage()?.toLowerCase(), shells);
  }
  return shells;
};

/** Returns the settings of an image with these shells instead of buildah's. */
export const withShells = <T extends Commands>(settings: T, shells: CommandShells): T => {
  let changed = settings;
  for (const field of ["Cmd", "Entrypoint"] as const) {
    const [program, flag, text] = settings[field] ?? [];
    const shell = shells[field];
    // A later ENTRYPOINT or a trigger of ONBUILD may have replaced the command.
    if (shell && program === "/bin/sh" && flag === "-c") changed = { ...changed, [field]: [...shell, text] };
  }
  return changed;
};
