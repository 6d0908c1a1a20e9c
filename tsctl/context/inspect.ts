import type { Verb } from "#tsctl/cli.ts";
import { requireContext } from "#tsctl/context/saved.ts";
import { type Context, type ContextChoice, resolveContext } from "#tsctl/context.ts";
import { findEach } from "#tsctl/output/each.ts";
import { type InspectOptions, inspectOptions, printInspect } from "#tsctl/output/inspect.ts";

/** The private key and the token are never shown. */
const details = (name: string, { description = "", host, ca = "", cert = "", key, token }: Context) => ({
  name,
  description,
  host,
  ca,
  cert,
  hasKey: key !== undefined,
  hasToken: token !== undefined,
});

export const contextInspect: Verb = (noun, cli) =>
  inspectOptions("{{.Host}}", noun.command("inspect").description("Show details of contexts"))
    .argument("[name...]", "names of contexts (default: the connection that tsctl uses)")
    .action(async (names: string[], options: InspectOptions) => {
      if (names.length > 0) {
        const found = await findEach(cli, names, async (name) => details(name, requireContext(cli, name)));
        return printInspect(cli, found, options);
      }
      const used = resolveContext(noun.parent!.opts<ContextChoice>(), cli.env, cli.contexts);
      printInspect(cli, [details(used.name || "default", used)], options);
    });
