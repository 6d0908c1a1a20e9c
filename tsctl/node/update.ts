import { Option } from "commander";
import { fieldError } from "#base/errors.ts";
import type { NodeSpec } from "#proto/gen/types.ts";
import { NODE_AVAILABILITIES, NODE_ROLES } from "#proto/model/node.ts";
import { specName } from "#proto/model/object-names.ts";
import { isBehindNat } from "#proto/model/tunnel.ts";
import { readFlags } from "#specs/flags/amounts.ts";
import { labelPairs } from "#specs/flags/pairs.ts";
import type { Missing } from "#specs/settings/setting.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { withoutLabels } from "#tsctl/flags/removals.ts";
import { SITE_HELP } from "#tsctl/flags/tunnels.ts";
import { changeNode } from "#tsctl/node/change.ts";
import { followDrain } from "#tsctl/node/drain.ts";
import { withMovedVolumes } from "#tsctl/node/move-volumes.ts";
import { requireOpenOverlays } from "#tsctl/node/open-overlays.ts";
import { readNode } from "#tsctl/node/self.ts";
import { tryLocation } from "#tsctl/node/try-location.ts";
import { measureTunnels, untilTunnelWorks } from "#tsctl/node/tunnel.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { collect } from "#tsctl/output/list.ts";
import { type TimeoutOption, timeoutOption } from "#tsctl/waiting.ts";

type Options = TimeoutOption & {
  availability?: keyof typeof NODE_AVAILABILITIES;
  role?: keyof typeof NODE_ROLES;
  wait?: true;
  moveVolumes?: true;
  allowDowntime?: true;
  deadline?: number;
  acceptHost?: string;
  tunnel?: boolean;
  site?: string;
  publicAddr?: string;
  force?: true;
  labelAdd: string[];
  labelRm: string[];
};

const parseDeadline = (written: string): number | undefined =>
  readFlags((read) => read.duration("--deadline", written));

const emptyIfNone = (given: string | undefined): string | undefined => (given === "none" ? "" : given);

const locationFlagOf = ({ publicAddr, site }: Options): string | false =>
  publicAddr !== undefined ? "--public-addr" : site !== undefined && "--site";

/** Refuses flags that have no effect without others. */
const checkOptions = (options: Options): void => {
  const { availability, wait, timeout, deadline, moveVolumes: moves, tunnel } = options;
  if (options.force && !locationFlagOf(options))
    throw fieldError("invalid", "--force", "it only concerns --site and --public-addr", "Leave it out");
  for (const [flag, isGiven] of [
    ["--wait", wait],
    ["--move-volumes", moves],
    ["--deadline", deadline !== undefined],
  ] as const)
    if (isGiven && availability !== "drain")
      throw fieldError("invalid", flag, "it is only supported when a node is drained", "Add --availability drain");
  if (timeout !== undefined && !wait && !moves && !tunnel)
    throw fieldError("invalid", "--timeout", "it limits the time of --wait, which is missing", "Add --wait");
};

/** Waits until the node uses the path of the flag. Puts it back if a firewall drops the overlays there. */
const confirmPath = async (cli: Cli, ref: string, options: Options, hadTunnel: boolean): Promise<void> => {
  if (options.tunnel && !(await untilTunnelWorks(cli, ref, options))) return;
  const undo = async (): Promise<void> => {
    if (!isBehindNat((await readNode(cli, ref)).node))
      await changeNode(cli, ref, (spec) => ({ ...spec, tunnel: hadTunnel }));
  };
  const field = options.tunnel ? "--tunnel" : "--no-tunnel";
  await requireOpenOverlays(cli, { field, outcome: `${ref} keeps its former path`, undo });
};

export const nodeUpdate: Verb = (noun, cli) =>
  timeoutOption(noun.command("update"))
    .description("Change a node's availability, role, labels, site or tunnel")
    .argument("<node>", "name, id or unique prefix of an id")
    .addOption(
      new Option(
        "--availability <availability>",
        "pause stops new tasks; drain also moves running tasks to other nodes",
      ).choices(["active", "pause", "drain"]),
    )
    .option(
      "--deadline <duration>",
      "with --availability drain: after this time, stop the tasks that have not moved yet and replace them at once",
      parseDeadline,
    )
    .option("--wait", "with --availability drain: wait until the node's tasks have left")
    .option("--move-volumes", "with --availability drain: first move the node's volumes and their tasks to other nodes")
    .option(
      "--allow-downtime",
      "drain the node, or change its labels, even if that leaves a service without any replica",
    )
    .addOption(new Option("--role <role>", "promote or demote the node").choices(["worker", "manager"]))
    .option("--accept-host <address>", "let the refused host with a copy of the node's disk become the node")
    .option("--tunnel", "move the node's overlays into WireGuard, as soon as all nodes answer there")
    .option("--no-tunnel", "let the node's overlays use its advertised address again")
    .option("--site <name>", `${SITE_HELP}. "none" removes it`)
    .option(
      "--public-addr <address>",
      'address for tunnels from other sites, if the advertised one is private. "none" removes it',
    )
    .option("--force", "keep a new site or public address even if the node does not answer there")
    .option("--label-add <key=value>", "add or change a label (repeatable)", collect, [])
    .option("--label-rm <key>", "remove a label (repeatable)", collect, [])
    .action(async (ref: string, options: Options) => {
      checkOptions(options);
      const labels = labelPairs("--label-add", options.labelAdd);
      let hadTunnel: boolean | undefined;
      const change = (spec: NodeSpec): NodeSpec => {
        hadTunnel ??= spec.tunnel === true;
        const missing: Missing = new Set();
        const kept = withoutLabels(spec.annotations?.labels ?? {}, options.labelRm, missing);
        // Unlike other commands, this one fails if the label does not exist. Docker does the same.
        for (const item of missing)
          throw fieldError("not_found", item, `${ref} has no such label`, "See `tsctl node inspect --pretty`");
        return {
          ...spec,
          annotations: { name: specName(spec), labels: { ...kept, ...labels } },
          availability: options.availability ? NODE_AVAILABILITIES[options.availability] : spec.availability,
          role: options.role ? NODE_ROLES[options.role] : spec.role,
          tunnel: options.tunnel ?? spec.tunnel,
          site: emptyIfNone(options.site) ?? spec.site,
          publicAddr: emptyIfNone(options.publicAddr) ?? spec.publicAddr,
        };
      };
      const { deadline, acceptHost, allowDowntime } = options;
      const further = (drainDeadlineMs: number | undefined) => ({
        // A repeated drain is sent too, for its warnings.
        ...(options.availability === "drain" && { drainDeadlineMs }),
        ...(acceptHost !== undefined && { acceptHost }),
        ...(allowDowntime && { allowDowntime }),
      });
      const update = (leftMs = deadline): Promise<boolean> =>
        changeNode(cli, ref, change, further(leftMs), (warnings) => warn(cli, ...warnings));
      if (options.tunnel) await measureTunnels(cli);
      const locationFlag = locationFlagOf(options);
      const confirmLocation = locationFlag && !options.force ? await tryLocation(cli, ref, locationFlag) : undefined;
      const changed = await (options.moveVolumes ? withMovedVolumes(cli, ref, options, update) : update());
      if (changed === undefined) return;
      await confirmLocation?.();
      cli.out.write(`${ref}\n`);
      if (options.tunnel !== undefined) await confirmPath(cli, ref, options, hadTunnel === true);
      if (options.availability === "drain") await followDrain(cli, ref, options);
      if (options.availability === "active" && changed)
        cli.err.write(`${ref} accepts new tasks. To move running tasks there: tsctl cluster rebalance\n`);
    });
