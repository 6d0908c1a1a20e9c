import { NODE_ROLES } from "#proto/model/node.ts";
import type { Verb } from "#tsctl/cli.ts";
import { changeNode } from "#tsctl/node/change.ts";
import { forEachName } from "#tsctl/output/each.ts";

const roleVerb =
  (name: string, text: string, role: keyof typeof NODE_ROLES): Verb =>
  (noun, cli) =>
    noun
      .command(name)
      .description(text)
      .argument("<node...>", "name, id or unique prefix of an id")
      .action(async (refs: string[]) => {
        await forEachName(cli, refs, async (ref) => {
          const changed = await changeNode(cli, ref, (spec) => ({ ...spec, role: NODE_ROLES[role] }));
          cli.out.write(changed ? `Node ${ref} becomes a ${role}\n` : `Node ${ref} is already a ${role}\n`);
        });
      });

export const nodePromote = roleVerb("promote", "Promote workers to managers", "manager");
export const nodeDemote = roleVerb("demote", "Demote managers to workers", "worker");
