// The flags of `cluster update` for certificates, trusted proxies and floating addresses.
import { resolve } from "node:path";
import { fieldError } from "#base/errors.ts";
import { AcmeConfig } from "#proto/gen/route.ts";
import type { ClusterSpec } from "#proto/gen/types.ts";
import { type FlagReader, readFlags } from "#specs/flags/amounts.ts";
import { mayBeOnLan } from "#specs/network/node-lan.ts";
import { wideTrustWarnings } from "#specs/route/wide-trust.ts";
import type { Cli } from "#tsctl/cli.ts";
import { readTextOf } from "#tsctl/flags/read-file.ts";
import { warn } from "#tsctl/output/control-characters.ts";

export type RouteFlags = {
  readonly acmeCa?: string;
  readonly acmeDirectory?: string;
  readonly acmeDns?: string;
  readonly acmeDnsSecret?: string;
  readonly acmeEabSecret?: string;
  readonly acmeEmail?: string;
  readonly floatingAddress?: readonly string[];
  readonly floatingAddressHook?: string;
  readonly proxyProtocol?: string | true;
  readonly trustedProxy?: readonly string[];
};

const NONE = "none";

export const readSwitch = (read: FlagReader, flag: string, given: string | true | undefined): boolean | undefined =>
  read.choice(flag, given === true ? "true" : given, { true: true, false: false });

/** An empty value is usually a variable that is not set. It must not switch the cluster to another authority. */
const settingOf = (flag: string, given: string): string => {
  if (given.trim() === "") throw fieldError("invalid", flag, "it is empty", `To remove the setting, write ${NONE}`);
  return given === NONE ? "" : given;
};

/** A setting that is absent when it is removed. */
const changed = (flag: string, given: string | undefined, before: string | undefined): string | undefined =>
  given === undefined ? before : settingOf(flag, given) || undefined;

const readCa = async (cli: Cli, path: string): Promise<string> =>
  settingOf("--acme-ca", path) && settingOf("--acme-ca", await readTextOf(cli, "--acme-ca", path));

const readAddresses = (flag: string, given: readonly string[]): string[] => {
  const addresses = given.flatMap((list) => list.split(",")).map((address) => settingOf(flag, address.trim()));
  if (!addresses.includes("")) return addresses;
  if (addresses.length === 1) return [];
  throw fieldError(
    "invalid",
    flag,
    `"${NONE}" contradicts the other addresses`,
    "List the addresses that should remain",
  );
};

/** That is no error, because a node on that LAN may join later. */
export const warnOfAddressesOffLan = async (cli: Cli, flags: RouteFlags): Promise<void> => {
  const addresses = readAddresses("--floating-address", flags.floatingAddress ?? []);
  if (addresses.length === 0) return;
  const control = await cli.control();
  if ((await control.getCluster({})).view?.cluster?.spec?.floating?.hook) return;
  const { nodes } = await control.listNodes({ filters: [] });
  for (const address of addresses)
    if (!nodes.some(({ node }) => mayBeOnLan(node, address)))
      warn(
        cli,
        `${address} is on no node's LAN, so no node can hold it. Use a free address in the subnet of the nodes, or set --floating-address-hook`,
      );
};

/** @param before the spec that the flags have changed */
export const warnOfTrust = async (cli: Cli, flags: RouteFlags, before: ClusterSpec | undefined): Promise<void> => {
  if ((flags.trustedProxy ?? flags.proxyProtocol) === undefined) return;
  const control = await cli.control();
  const [{ view }, { nodes }] = await Promise.all([control.getCluster({}), control.listNodes({ filters: [] })]);
  const trusted = view?.cluster?.spec?.trustedProxies;
  if (before?.trustedProxies?.proxyProtocol && trusted === undefined && flags.proxyProtocol === undefined)
    warn(cli, "the PROXY protocol is now off too. Add --proxy-protocol when you list load balancers again");
  const all = nodes.flatMap(({ node }) => node ?? []);
  for (const warning of trusted ? wideTrustWarnings(trusted, all) : []) warn(cli, warning);
};

/** Returns a function that applies the flags to a spec. Flags that are not given keep their setting. */
export const readRouteFlags = async (cli: Cli, flags: RouteFlags): Promise<(spec: ClusterSpec) => ClusterSpec> => {
  const changes: Partial<AcmeConfig> = {
    ...(flags.acmeEmail !== undefined && { email: settingOf("--acme-email", flags.acmeEmail) }),
    ...(flags.acmeDirectory !== undefined && { directory: settingOf("--acme-directory", flags.acmeDirectory) }),
    ...(flags.acmeCa !== undefined && { caPem: await readCa(cli, flags.acmeCa) }),
  };
  const addresses = flags.floatingAddress && readAddresses("--floating-address", flags.floatingAddress);
  const sources = flags.trustedProxy && readAddresses("--trusted-proxy", flags.trustedProxy);
  const proxyProtocol = readFlags((read) => readSwitch(read, "--proxy-protocol", flags.proxyProtocol));
  return (spec) => {
    const trusted = {
      sources: sources ?? spec.trustedProxies?.sources ?? [],
      proxyProtocol: proxyProtocol ?? (sources?.length !== 0 && spec.trustedProxies?.proxyProtocol === true),
    };
    const acme = AcmeConfig.fromPartial({
      ...spec.acme,
      ...changes,
      dnsProvider: changed("--acme-dns", flags.acmeDns, spec.acme?.dnsProvider),
      dnsSecret: changed(
        "--acme-dns-secret",
        flags.acmeDnsSecret,
        flags.acmeDns === NONE ? undefined : spec.acme?.dnsSecret,
      ),
      eabSecret: changed("--acme-eab-secret", flags.acmeEabSecret, spec.acme?.eabSecret),
    });
    const hook = changed("--floating-address-hook", flags.floatingAddressHook, spec.floating?.hook);
    const floating = {
      addresses: addresses ?? spec.floating?.addresses ?? [],
      hook: hook === undefined || hook.startsWith("/") ? hook : resolve(hook),
    };
    return {
      ...spec,
      acme: Object.values(acme).some(Boolean) ? acme : undefined,
      trustedProxies: trusted.sources.length > 0 || trusted.proxyProtocol ? trusted : undefined,
      floating: floating.addresses.length > 0 || floating.hook ? floating : undefined,
    };
  };
};
