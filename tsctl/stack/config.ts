import { Option } from "commander";
import { fieldError } from "#base/errors.ts";
import type { Verb } from "#tsctl/cli.ts";
import { openStack, readStack, type StackFileOptions, stackFileOptions } from "#tsctl/stack/read.ts";
import { renderSpecs } from "#tsctl/stack/render-specs.ts";

type Options = StackFileOptions & {
  readonly name?: string;
  readonly skipInterpolation?: true;
  readonly format: "yaml" | "json";
};

export const stackConfig: Verb = (noun, cli) =>
  stackFileOptions(noun.command("config"))
    .description("Check stack files and show them as one file, with all variables replaced")
    .option("--name <stack>", "name of the stack (default: the name in the file, or that of its folder)")
    .option("--skip-interpolation", "only merge the files, and keep their variables")
    .addOption(
      new Option("--format <format>", "yaml is a stack file, json has the specs of its networks and services")
        .choices(["yaml", "json"])
        .default("yaml"),
    )
    .action(async ({ name = "", skipInterpolation, format, ...options }: Options) => {
      if (format === "json") {
        if (skipInterpolation)
          throw fieldError(
            "invalid",
            "--skip-interpolation",
            "specs can't contain variables",
            "Leave it out, or use --format yaml",
          );
        cli.out.write(renderSpecs(await readStack(cli, options, { name })));
        return;
      }
      const { renderStack } = await import("#specs/stack/render.ts");
      // That is where a pipe to `stack deploy` begins its paths.
      const directory = process.cwd();
      if (!skipInterpolation) {
        cli.out.write(renderStack(await readStack(cli, options, { name }), { directory }));
        return;
      }
      const { mergeStackFiles } = await import("#specs/stack/parse.ts");
      const merged = mergeStackFiles(...(await openStack(cli, options, { name })));
      cli.out.write(renderStack(merged, { directory, hasVariables: true }));
    });
