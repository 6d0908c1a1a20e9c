// The program of a container: from its spec, or else from its image.
import type { ImageConfig } from "#engine-api/translate/image/config.ts";
import type { ContainerSpec } from "#proto/gen/types.ts";

export type Command = { readonly entrypoint: readonly string[]; readonly args: readonly string[] };

/** An own entrypoint also drops the command of the image. One empty string means no entrypoint. */
export const commandOf = ({ command, args }: Pick<ContainerSpec, "command" | "args">, image: ImageConfig): Command => {
  const hasOwn = command.length > 0;
  const own = command.length === 1 && command[0] === "" ? [] : command;
  const inherited = hasOwn ? [] : (image.Cmd ?? []);
  return { entrypoint: hasOwn ? own : (image.Entrypoint ?? []), args: args.length > 0 ? args : inherited };
};
