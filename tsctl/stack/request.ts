import { type Command, Option } from "commander";
import { TswarmError, validationError } from "#base/errors.ts";
import { type DeployStackResponse, ResolveImage } from "#proto/gen/control.ts";
import { checkReleaseMessage } from "#proto/model/release.ts";
import type { Places } from "#specs/stack/locate.ts";
import type { NetworkTest } from "#specs/stack/network-tests.ts";
import type { Cli } from "#tsctl/cli.ts";
import { type RegistryAuthFlag, registryAuth, registryAuthOption } from "#tsctl/flags/registry-auth.ts";
import type { StackSpecs } from "#tsctl/policy/impact.ts";
import { type Shipped, shippedOf } from "#tsctl/stack/describe-shipped.ts";
import { readStack, type StackFileOptions } from "#tsctl/stack/read.ts";

const RESOLVE_IMAGE = {
  always: ResolveImage.RESOLVE_ALWAYS,
  changed: ResolveImage.RESOLVE_CHANGED,
  never: ResolveImage.RESOLVE_NEVER,
};

export type StackRequestOptions = StackFileOptions &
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

/** Changes the remedy for missing images that the file can build. */
const adviseBuild = (error: TswarmError, { services }: Places): TswarmError => {
  const fields = new Set(services.flatMap(({ isBuilt }, i) => (isBuilt ? `services[${i}].task.container.image` : [])));
  if (!error.issues.some(({ field }) => fields.has(field))) return error;
  const remedy = "Build it with `tsctl stack deploy --build`";
  const issues = error.issues.map((issue) => (fields.has(issue.field) ? { ...issue, remedy } : issue));
  return validationError(error.code, "The stack", issues);
};

/**
 * Sends the stack of the user's files to the managers. Their errors name lines of the files. With the option `test`, also
 * returns the tests in the files, which are checked before.
 * @param name the name of the stack. By default, the files contain it
 */
export const sendStack = async (
  cli: Cli,
  method: "deployStack" | "planStack",
  name: string | undefined,
  options: StackRequestOptions,
): Promise<
  DeployStackResponse & {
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
  const { networks, files, places, merged } = stack;
  const tests = options.test ? (await import("#specs/stack/network-tests.ts")).networkTestsIn(merged) : [];
  const control = await cli.control();
  const services = options.build
    ? await (await import("#tsctl/stack/build.ts")).buildStack(cli, stack, options.quiet ?? false)
    : stack.services;
  const images = services.map(({ task }) => task?.container?.image ?? "");
  const streamed = stack.shipments.filter((shipment) => shipment.streamed !== undefined);
  const request = {
    ...{ name: stack.name, networks, services, files },
    prune: options.prune ?? false,
    ...(options.message && { message: options.message }),
    planId: options.planId ?? "",
    resolveImage: RESOLVE_IMAGE[options.resolveImage],
    registryAuth: await registryAuth(cli, options, images),
    ...(streamed.length > 0 && { firstFiles: { volumes: streamed.map(({ volume }) => volume!.source) } }),
  };
  const call = (chosen: typeof method): Promise<DeployStackResponse> =>
    control[chosen](request).catch(async (error) => {
      const { locateInFile } = await import("#specs/stack/locate.ts");
      throw error instanceof TswarmError ? locateInFile(adviseBuild(error, places), places) : error;
    });
  // Files are sent only for a deployment that the managers would accept, and before any task could miss them.
  const plan = method === "planStack" || streamed.length > 0 ? await call("planStack") : undefined;
  const newVolumes = plan?.newVolumes?.nodeIds ?? {};
  if (method === "deployStack" && Object.keys(newVolumes).length > 0)
    await (await import("#tsctl/stack/send-first-files.ts")).sendFirstFiles(cli, streamed, newVolumes, options);
  const response = method === "planStack" ? plan! : await call(method);
  for (const warning of response.warnings ?? []) cli.err.write(`warning: ${warning}\n`);
  return {
    ...response,
    stack: stack.name,
    tests,
    specs: { ...stack, services },
    shipped: stack.shipments.map((shipment) => shippedOf(shipment, newVolumes)),
  };
};

export const messageOption = (command: Command): Command =>
  command.option("-m, --message <text>", "describe the release in `stack history`");

export const pruneOption = (command: Command): Command =>
  command.option("--prune", "remove services that are no longer in the file");
