import { type Command, Option } from "commander";
import { type Issue, TswarmError, validationError } from "#base/errors.ts";
import { type DeployStackRequest, type DeployStackResponse, PlannedBuilds, ResolveImage } from "#proto/gen/control.ts";
import { openingRefusal } from "#proto/model/opening.ts";
import { checkReleaseMessage } from "#proto/model/release.ts";
import type { Places } from "#specs/stack/locate.ts";
import type { NetworkTest } from "#specs/stack/network-tests.ts";
import type { Stack } from "#specs/stack/parse.ts";
import type { Cli } from "#tsctl/cli.ts";
import type { OpeningFlag } from "#tsctl/flags/allow-opening.ts";
import { type RegistryAuthFlag, registryAuth, registryAuthOption } from "#tsctl/flags/registry-auth.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import type { StackSpecs } from "#tsctl/policy/impact.ts";
import { type Shipped, shippedOf } from "#tsctl/stack/describe-shipped.ts";
import { readStack, type StackFileOptions } from "#tsctl/stack/read.ts";
import type { ServiceBuild } from "#tsctl/stack/read-builds.ts";

const RESOLVE_IMAGE = {
  always: ResolveImage.RESOLVE_ALWAYS,
  changed: ResolveImage.RESOLVE_CHANGED,
  never: ResolveImage.RESOLVE_NEVER,
};

export type StackRequestOptions = StackFileOptions &
  OpeningFlag &
  RegistryAuthFlag & {
    readonly build?: true;
    readonly quiet?: true;
    readonly prune?: true;
    readonly message?: string;
    readonly planId?: string;
    readonly test?: true;
    readonly resolveImage: keyof typeof RESOLVE_IMAGE;
  };

export const registryOptions = (command: Command): Command =>
  registryAuthOption(command).addOption(
    new Option("--resolve-image <when>", "ask registries for the digests of images")
      .choices(Object.keys(RESOLVE_IMAGE))
      .default("always"),
  );

/** Whether the issue is about an image that the file can build. */
const isBuildable = ({ field }: Issue, { services }: Places): boolean =>
  services.some(({ isBuilt }, i) => isBuilt && field === `services[${i}].task.container.image`);

const adviseBuild = (error: TswarmError, places: Places): TswarmError => {
  if (!error.issues.some((issue) => isBuildable(issue, places))) return error;
  const advised = (issue: Issue): Issue => ({
    ...issue,
    remedy: `Build it with \`tsctl stack deploy --build\`. Otherwise: ${issue.remedy}`,
  });
  const issues = error.issues.map((issue) => (isBuildable(issue, places) ? advised(issue) : issue));
  return validationError(error.code, "The stack", issues);
};

type Answered = DeployStackResponse & { readonly builds?: readonly string[] };

/** Errors of the managers name lines of the files. */
const locatedIn =
  (places: Places) =>
  async (error: unknown): Promise<never> => {
    const { locateInFile } = await import("#specs/stack/locate.ts");
    throw error instanceof TswarmError ? locateInFile(adviseBuild(error, places), places) : error;
  };

const withBuilds = (request: DeployStackRequest, builds: readonly ServiceBuild[]): DeployStackRequest => ({
  ...request,
  builds: PlannedBuilds.fromPartial({ items: builds.map(({ start }) => start) }),
});

/** If an image is missing that the file can build, the plan is that of a deployment with `--build`. It builds nothing. */
const planStack = async (
  cli: Cli,
  stack: Stack,
  request: DeployStackRequest,
  options: StackRequestOptions,
): Promise<Answered> => {
  const control = await cli.control();
  if (!options.build)
    try {
      return await control.planStack(request);
    } catch (error) {
      const issue = TswarmError.from(error).issues.find((each) => isBuildable(each, stack.places));
      if (issue === undefined) throw error;
      warn(cli, `this plan needs --build, because ${issue.reason}`);
    }
  const builds = (await import("#tsctl/stack/build.ts")).readBuilds(cli, stack);
  const plan = await control.planStack(withBuilds(request, builds));
  return { ...plan, builds: [...new Set(builds.map(({ start }) => start.names[0]!))] };
};

/** Images are built and files are sent only for a deployment that the managers would accept. */
const deployStack = async (
  cli: Cli,
  stack: Stack,
  given: DeployStackRequest,
  options: StackRequestOptions,
): Promise<Answered> => {
  const control = await cli.control();
  const failure = locatedIn(stack.places);
  const tryOut = async (planned: DeployStackRequest): Promise<DeployStackResponse> => {
    const plan = await control.planStack(planned);
    if (plan.removedRestrictions.length > 0 && !options.allowOpening)
      throw openingRefusal("deployment", plan.removedRestrictions);
    return plan;
  };
  let request = given;
  if (options.build) {
    const { buildStack, readBuilds } = await import("#tsctl/stack/build.ts");
    const builds = readBuilds(cli, stack);
    await tryOut(withBuilds(given, builds)).catch((error) => {
      // During an upgrade, the leader may not know planned builds.
      return TswarmError.from(error).code === "unsupported" ? undefined : failure(error);
    });
    request = { ...given, services: await buildStack(cli, stack, builds, options.quiet ?? false) };
  }
  const { newVolumes } = request.firstFiles ? await tryOut(request).catch(failure) : {};
  // They must be there before any task could miss them.
  if (newVolumes !== undefined && Object.keys(newVolumes.nodeIds).length > 0)
    await (await import("#tsctl/stack/send-first-files.ts")).sendFirstFiles(
      cli,
      streamedOf(stack),
      newVolumes.nodeIds,
      options,
    );
  return { ...(await control.deployStack(request).catch(failure)), ...(newVolumes && { newVolumes }) };
};

const streamedOf = ({ shipments }: Stack): Stack["shipments"] =>
  shipments.filter(({ streamed }) => streamed !== undefined);

/**
 * Sends the stack of the user's files to the managers. With the option `test`, also returns the tests in the files, which are
 * checked before. A plan also has `builds`, the images that its deployment must build, if it needs `--build`.
 * @param name the name of the stack. By default, the files contain it
 */
export const sendStack = async (
  cli: Cli,
  method: "deployStack" | "planStack",
  name: string | undefined,
  options: StackRequestOptions,
): Promise<
  Answered & {
    readonly stack: string;
    readonly tests: readonly NetworkTest[];
    readonly specs: StackSpecs;
    readonly shipped: readonly Shipped[];
  }
> => {
  checkReleaseMessage(options.message);
  const stack = await readStack(cli, options, { name: name ?? "", needsName: true }, async (draft) =>
    (await import("#tsctl/stack/deployed.ts")).deployedFor(cli, draft),
  );
  const { networks, services, files, places, merged } = stack;
  const tests = options.test ? (await import("#specs/stack/network-tests.ts")).networkTestsIn(merged) : [];
  const images = services.map(({ task }) => task?.container?.image ?? "");
  const streamed = streamedOf(stack);
  const request = {
    ...{ name: stack.name, networks, services, files },
    prune: options.prune ?? false,
    ...(options.message && { message: options.message }),
    allowOpening: options.allowOpening,
    planId: options.planId ?? "",
    resolveImage: RESOLVE_IMAGE[options.resolveImage],
    registryAuth: await registryAuth(cli, options, images),
    ...(streamed.length > 0 && { firstFiles: { volumes: streamed.map(({ volume }) => volume!.source) } }),
  };
  const response =
    method === "planStack"
      ? await planStack(cli, stack, request, options).catch(locatedIn(places))
      : await deployStack(cli, stack, request, options);
  for (const warning of response.warnings ?? []) cli.err.write(`warning: ${warning}\n`);
  return {
    ...response,
    stack: stack.name,
    tests,
    specs: stack,
    shipped: stack.shipments.map((shipment) => shippedOf(shipment, response.newVolumes?.nodeIds ?? {})),
  };
};

export const messageOption = (command: Command): Command =>
  command.option("-m, --message <text>", "describe the release in `stack history`");

export const pruneOption = (command: Command): Command =>
  command.option("--prune", "remove services that are no longer in the file");
