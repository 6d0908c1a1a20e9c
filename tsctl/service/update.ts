import { fieldError } from "#base/errors.ts";
import { isSameName } from "#base/text/same-name.ts";
import { type Service, ServiceSpec } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { changedServiceSpec, type Flags } from "#specs/flags/service.ts";
import { DIRECTION_NAMES, DIRECTIONS } from "#specs/policy/rule-text.ts";
import type { Missing } from "#specs/settings/setting.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import type { OpeningFlag } from "#tsctl/flags/allow-opening.ts";
import { type RegistryAuthFlag, registryAuth } from "#tsctl/flags/registry-auth.ts";
import { warnAboutMissing } from "#tsctl/flags/removals.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { collect } from "#tsctl/output/list.ts";
import { printUrls, waitForRoutes } from "#tsctl/route/urls.ts";
import { changeService, type ServiceChange } from "#tsctl/service/change.ts";
import { type FollowOptions, followChanged } from "#tsctl/service/follow.ts";
import { updateOptions } from "#tsctl/service/options.ts";

type UpdateFlags = Flags &
  FollowOptions &
  OpeningFlag &
  RegistryAuthFlag & { readonly resolveImage: boolean } & {
    readonly [K in "networkAdd" | "networkRm"]?: readonly string[];
  };

/** The image that the service has after the update. */
const imagesOf = async (cli: Cli, ref: string, { image, withRegistryAuth }: UpdateFlags): Promise<string[]> => {
  if (typeof image === "string" || !withRegistryAuth) return [String(image)];
  const { service } = await (await cli.control()).getService({ ref });
  return [service?.spec?.task?.container?.image ?? ""];
};

/** A direction stays restricted when its last rule is removed. */
const closedDirections = ({ spec }: Service, flags: UpdateFlags): string[] =>
  DIRECTIONS.filter((direction) => flags[`${direction}Rm`] && spec?.task?.policy?.[direction]?.rules.length === 0)
    .map((direction) => DIRECTION_NAMES[direction].flag)
    .map(
      (flag) => `${flag} has no rule left, so it allows nothing. To allow all, use --policy-rm ${flag} --allow-opening`,
    );

export const serviceUpdate: Verb = (noun, cli) =>
  updateOptions(
    noun.command("update").description("Update a service and replace its tasks according to its update policy"),
  )
    .argument("<service>", "name, id or unique prefix of an id")
    .option("--policy-rm <part>", "lift the network policy: allow-from, allow-to or all (repeatable)", collect)
    .addHelpText(
      "after",
      `
Examples:
  tsctl service update --image localhost/web:2 web
  tsctl service update --env-add LEVEL=debug --constraint-add node.labels.rack==a web
  tsctl service update --force web`,
    )
    .action(async (ref: string, flags: UpdateFlags) => {
      // Check the flags before connecting to the cluster.
      changedServiceSpec(ServiceSpec.fromPartial({}), flags, { env: cli.env });
      const named = [...(flags.networkAdd ?? []), ...(flags.networkRm ?? [])];
      const networks = named.length === 0 ? [] : (await (await cli.control()).listNetworks({ filters: [] })).networks;
      const idOf = (written: string): string | undefined =>
        networks.find(({ id, spec }) => id === written || isSameName(specName(spec), written))?.id;
      for (const written of flags.networkRm ?? [])
        if (idOf(written) === undefined)
          throw fieldError("not_found", "--network-rm", `there is no network "${written}"`, "See `tsctl network ls`");
      const missing: Missing = new Set();
      const context = { env: cli.env, networkId: (name: string) => idOf(name) ?? name, missing };
      const change = ({ spec }: Service): ServiceChange => {
        missing.clear();
        if (flags.rollback) return "rollback";
        return { spec: changedServiceSpec(spec ?? ServiceSpec.fromPartial({}), flags, context) };
      };
      const asked = await changeService(cli, ref, change, {
        noResolveImage: !flags.resolveImage || flags.image === undefined,
        allowOpening: flags.allowOpening,
        registryAuth: await registryAuth(cli, flags, await imagesOf(cli, ref, flags)),
      });
      const { service } = asked;
      warnAboutMissing(cli, ref, missing);
      warn(cli, ...closedDirections(service, flags));
      cli.out.write(`${ref}\n`);
      if (flags.detach) return;
      const outcome = await followChanged(cli, [asked], { ...flags, includesRuns: flags.force === true });
      if (outcome !== "stable") return;
      await waitForRoutes(cli, [service], asked.changes);
      await printUrls(cli, [service], flags);
    });
