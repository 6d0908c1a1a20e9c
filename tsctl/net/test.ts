// Checks the network tests of a file: `tsctl net test -f stack.yaml --stack shop`.

import { Option } from "commander";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { FORMATS, type Format } from "#tsctl/net/report.ts";
import { collect } from "#tsctl/output/list.ts";
import { envFileOption, openStack, type StackFileOptions } from "#tsctl/stack/read.ts";

type Options = Pick<StackFileOptions, "envFile"> & {
  readonly file: readonly string[];
  readonly stack?: string;
  readonly format?: Format;
};

const run = async (cli: Cli, { file, stack = "", format = "table", ...options }: Options): Promise<void> => {
  const { parseNetworkTests } = await import("#specs/stack/network-tests.ts");
  const parsed = parseNetworkTests(...(await openStack(cli, { ...options, composeFile: file }, { name: stack })));
  const { runNetworkTests } = await import("#tsctl/net/run-tests.ts");
  const results = await runNetworkTests(cli, parsed.tests, parsed.stack);
  cli.out.write(FORMATS[format](results));
  if (results.some(({ ok }) => !ok)) cli.exit(1);
};

export const netTest: Verb = (noun, cli) =>
  envFileOption(noun.command("test"))
    .description("Check which connections the network allows, with the x-tests of a stack file")
    .requiredOption("-f, --file <file>", 'file with x-tests, "-" for standard input; several are merged', collect)
    .option("--stack <stack>", "stack whose names precede others (default: the name in the file)")
    .addOption(new Option("--format <format>", "format of the results").choices(Object.keys(FORMATS)))
    .addHelpText(
      "after",
      "\nThe exit code is 1 if a test fails. See docs/reference/network-tests.md.\n\n" +
        "Example:\n  tsctl net test -f shop.yaml --stack shop --format junit",
    )
    .action((options: Options) => run(cli, options));
