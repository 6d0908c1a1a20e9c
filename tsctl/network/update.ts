// Changes a network that is in use. The update names the version that was read, and is repeated after a conflict.

import { fieldError, type Issue, throwIfInvalid } from "#base/errors.ts";
import { retryConflicts } from "#client/retry.ts";
import { NetworkSpec } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { readPairs } from "#specs/flags/pairs.ts";
import { hasPolicyLabels } from "#specs/policy/labels.ts";
import type { Missing } from "#specs/settings/setting.ts";
import type { Verb } from "#tsctl/cli.ts";
import { allowOpeningOption, type OpeningFlag } from "#tsctl/flags/allow-opening.ts";
import { warnAboutMissing, withoutLabels } from "#tsctl/flags/removals.ts";
import { type IpamFlags, ipamConfigs } from "#tsctl/network/ipam-flags.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { collect } from "#tsctl/output/list.ts";

type UpdateFlags = IpamFlags &
  OpeningFlag & {
    readonly subnetAdd: readonly string[];
    readonly labelAdd: readonly string[];
    readonly policyDefault?: string;
    readonly labelRm: readonly string[];
  };

/** Checks the flags and returns the change that they describe. Runs before tsctl connects to the cluster. */
const changeOf = (flags: UpdateFlags, missing: Missing): ((spec: NetworkSpec) => NetworkSpec) => {
  const issues: Issue[] = [];
  const labels = readPairs("--label-add", flags.labelAdd, issues);
  const added = ipamConfigs("--subnet-add", flags.subnetAdd, flags, issues);
  throwIfInvalid("The command", issues);
  if (added.length + flags.labelAdd.length + flags.labelRm.length === 0 && flags.policyDefault === undefined)
    throw fieldError(
      "invalid",
      "network",
      "no change was specified",
      "Use --subnet-add, --label-add, --label-rm or --policy-default",
    );
  return (spec) => {
    missing.clear();
    const kept = withoutLabels(spec.annotations?.labels ?? {}, flags.labelRm, missing);
    // The managers derive the default from its label again, if that stays.
    const former = hasPolicyLabels(spec.annotations?.labels) ? undefined : spec.policyDefault;
    return {
      ...spec,
      policyDefault: flags.policyDefault ?? former,
      annotations: { name: specName(spec), labels: { ...kept, ...labels } },
      ipam: [...spec.ipam, ...added],
    };
  };
};

export const networkUpdate: Verb = (noun, cli) =>
  noun
    .command("update")
    .description("Add subnets to a network or change its labels or its policy, even while it is in use")
    .argument("<network>", "name, id or unique prefix of an id")
    .option("--subnet-add <cidr>", "add a subnet (repeatable)", collect, [])
    .option("--gateway <address>", "address of the gateway in an added subnet (repeatable)", collect, [])
    .option("--ip-range <cidr>", "allocate addresses from this part of an added subnet (repeatable)", collect, [])
    .option("--aux-address <name=address>", "reserve an address in an added subnet (repeatable)", collect, [])
    .option("--label-add <key=value>", "add or change a label (repeatable)", collect, [])
    .option("--label-rm <key>", "remove a label (repeatable)", collect, [])
    .option("--policy-default <action>", "deny: containers accept only what their allow-from rules name; or allow")
    .addOption(allowOpeningOption())
    .addHelpText("after", "\nExample:\n  tsctl network update --subnet-add 10.78.0.0/24 backend")
    .action(async (ref: string, flags: UpdateFlags) => {
      const missing: Missing = new Set();
      const change = changeOf(flags, missing);
      const control = await cli.control();
      const { warnings } = await retryConflicts(async () => {
        const { id, meta, spec } = (await control.getNetwork({ ref })).view!.network!;
        return control.updateNetwork({
          id,
          version: meta?.version ?? 0,
          allowOpening: flags.allowOpening,
          spec: change(NetworkSpec.fromPartial(spec!)),
        });
      });
      warn(cli, ...warnings);
      warnAboutMissing(cli, ref, missing);
      cli.out.write(`${ref}\n`);
    });
