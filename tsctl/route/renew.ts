import { domainToASCII } from "node:url";
import { type Issue, issueOf, validationError } from "#base/errors.ts";
import { someOf } from "#base/text/some-of.ts";
import { retried } from "#client/retry.ts";
import type { ListRoutesResponse, RenewCertificatesResponse, RouteStatus } from "#proto/gen/route_status.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { escapeLine } from "#tsctl/output/control-characters.ts";
import { proxyFailureText, warnOfAbsentNodes } from "#tsctl/route/urls.ts";

const HELP = `
It ends when all nodes that are ready serve the new certificates. Hosts that share a wildcard certificate are renewed together.
The former certificates are not revoked. Let's Encrypt issues only 5 certificates for one name in a week.

Example:
  tsctl route renew shop.example.com`;

const SEE_STATUS = "See `tsctl status`";

/** Returns the routes after each host has got its certificate or has failed, and the proxies have had their time. */
const untilSettled = async (
  cli: Cli,
  { hosts, serviceIds }: RenewCertificatesResponse,
): Promise<ListRoutesResponse> => {
  const awaited = new Set(hosts);
  const list = (): Promise<ListRoutesResponse> =>
    retried(cli, async () => (await cli.control()).listRoutes({ serviceIds, wait: true, awaited: { hosts } }));
  const isPending = ({ route, certificate }: RouteStatus): boolean =>
    awaited.has(route!.host) && certificate?.ordering === true;
  // A certificate may arrive after a call has stopped waiting for it. Only the next call then waits for the proxies.
  for (let wasSettled = false; ;) {
    const listed = await list();
    const isSettled = !listed.routes.some(isPending);
    if (isSettled && wasSettled) return listed;
    wasSettled = isSettled;
  }
};

/** Why a host does not have a new certificate. */
const issueOfHost = (host: string, statuses: readonly RouteStatus[]): Issue | undefined => {
  const certificate = statuses.find((status) => status.certificate)?.certificate;
  if (certificate === undefined || certificate.source === "secret")
    return issueOf(host, "its route has changed meanwhile", "See `tsctl route ls`");
  if (certificate.failure) return issueOf(host, certificate.failure.message, `The cluster keeps trying. ${SEE_STATUS}`);
  const [rejection] = statuses.flatMap(({ rejections }) => rejections);
  return rejection && issueOf(host, `the proxy of ${rejection.node} rejects it: ${rejection.error}`, SEE_STATUS);
};

const issuesOfNodes = ({ failedProxies, lateNodes }: ListRoutesResponse): Issue[] => [
  ...failedProxies.map((failure) => issueOf("nodes", proxyFailureText(failure), SEE_STATUS)),
  ...(lateNodes.length > 0
    ? [issueOf("nodes", `${someOf(lateNodes, 3)} may still serve the former keys`, SEE_STATUS)]
    : []),
];

const issueOfSecret = (name: string): Issue =>
  issueOf(
    `secret ${name}`,
    "the cluster can't renew its certificate",
    `Get one with a new key from its issuer, and run \`tsctl secret rotate ${name} FILE\``,
  );

/** Prints the hosts that have a new certificate, and returns what is wrong with the others. */
const followRenewal = async (cli: Cli, begun: RenewCertificatesResponse): Promise<Issue[]> => {
  if (begun.hosts.length === 0) return [];
  const listed = await untilSettled(cli, begun);
  const byHost = Map.groupBy(listed.routes, ({ route }) => route!.host);
  const issues: Issue[] = [];
  for (const host of begun.hosts) {
    const statuses = byHost.get(host) ?? [];
    const issue = issueOfHost(host, statuses);
    const issuer = statuses.find(({ certificate }) => certificate)?.certificate?.issuer ?? "";
    if (issue) issues.push(issue);
    else cli.out.write(`${host} has a new key and a certificate from ${escapeLine(issuer)}\n`);
  }
  await warnOfAbsentNodes(cli);
  return [...issuesOfNodes(listed), ...issues];
};

export const routeRenew: Verb = (noun, cli) =>
  noun
    .command("renew")
    .description("Replace the keys and certificates of hosts, as after the theft of a node")
    .argument("[host...]", "hosts of routes")
    .option("--all", "renew those of all routes")
    .addHelpText("after", HELP)
    .action(async (given: readonly string[], { all = false }: { readonly all?: boolean }) => {
      const hosts = given.map((host) => domainToASCII(host) || host);
      const begun = await (await cli.control()).renewCertificates({ hosts, all });
      const issues = [...begun.secrets.map(issueOfSecret), ...(await followRenewal(cli, begun))];
      if (issues.length > 0) throw validationError("conflict", "The renewal", issues);
      if (begun.hosts.length === 0) cli.out.write("No route has a certificate\n");
    });
