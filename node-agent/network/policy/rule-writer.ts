// Keeps the rules and addresses in the kernel equal to the compiled policies.
import type { PolicyKernel } from "#net/policy/types.ts";
import { type Compiled, compileNetwork, type NetworkInput } from "./compile.ts";
import { completeChange, transition } from "./transition.ts";

export type RuleWriter = {
  /** Returns whether rules have changed. `inputs`: by network id. */
  write(inputs: ReadonlyMap<string, NetworkInput>): boolean;
  /** Reads the maps, and returns the number of entries that it has corrected. */
  repair(): number;
};

export const createRuleWriter = (kernel: Pick<PolicyKernel, "update">): RuleWriter => {
  /** Undefined while the content of the maps is not known: at the start, and after an error. */
  let written: ReadonlyMap<string, Compiled> | undefined;
  return {
    write(inputs) {
      const before = written;
      const now = new Map(inputs.entries().map(([id, input]) => [id, compileNetwork(input, before?.get(id))]));
      const networks = [...new Set([...(before?.keys() ?? []), ...now.keys()])];
      const changes = before
        ? networks.flatMap((id) => transition(id, before.get(id), now.get(id)))
        : [completeChange(now)];
      written = undefined;
      for (const change of changes) kernel.update(change);
      written = now;
      return changes.some(({ rules }) => rules !== undefined && rules.size > 0);
    },
    repair: () => (written === undefined ? 0 : kernel.update(completeChange(written))),
  };
};
