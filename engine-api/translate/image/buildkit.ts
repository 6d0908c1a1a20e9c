// Translates what clients of BuildKit ask for, and refuses what only BuildKit itself can do.
import { fieldError, type Issue, type TswarmError, throwIfInvalid } from "#base/errors.ts";
import type { Exporter } from "#proto/gen/buildkit-control.ts";
import { BuildStart } from "#proto/gen/node.ts";
import { readUlimit } from "#specs/container/ulimits.ts";
import { splitPair } from "#specs/quantities.ts";

type Options = Readonly<Record<string, string>>;

/** The error for something that needs BuildKit. @param what completes "tswarm …" */
export const needsBuildKit = (field: string, what: string, remedy: string): TswarmError =>
  fieldError("unsupported", field, `tswarm ${what}`, remedy);

export const OTHER_BUILDER = "Use a builder with BuildKit, see `docker buildx create`";

/** Options of the frontend, or the beginnings of their names, with the flag that sets them. */
const REFUSED_OPTIONS = [
  ["requestid", "--call", "can't check or describe a Dockerfile", OTHER_BUILDER],
  ["multi-platform", "--platform", "makes no image indexes", "Build each platform by itself"],
  ["attest:", "--attest", "makes no attestations", OTHER_BUILDER],
  ["cgroup-parent", "--cgroup-parent", "chooses the control groups itself", "Remove the flag"],
] as const;

/** The exporter that stores the image on the node. */
const IMAGE_STORE = "moby";

/** Throws `unsupported` unless a build only has to store its image, or has no output. */
export const checkOutputs = (types: readonly string[]): void => {
  const other = types.find((type) => type !== IMAGE_STORE && type !== "cacheonly");
  if (other === undefined) return;
  const remedy = "Build an image, and use `docker save`, `docker push`, or `docker create` and `docker cp`";
  throw needsBuildKit("--output", `has no output of the type "${other}"`, remedy);
};

const listOf = (text = ""): string[] => text.split(",").filter((item) => item !== "");

const withPrefix = (options: Options, prefix: string): Record<string, string> =>
  Object.fromEntries(
    Object.entries(options)
      .filter(([name]) => name.startsWith(prefix))
      .map(([name, value]) => [name.slice(prefix.length), value]),
  );

const checkOptions = (frontend: string, options: Options, exporters: readonly Exporter[]): void => {
  if (frontend !== "dockerfile.v0")
    throw needsBuildKit("frontend", `can't run the frontend ${options.source ?? frontend}`, OTHER_BUILDER);
  for (const [prefix, flag, what, remedy] of REFUSED_OPTIONS)
    if (Object.keys(options).some((name) => name.startsWith(prefix))) throw needsBuildKit(flag, what, remedy);
  if (listOf(options.platform).length > 1)
    throw needsBuildKit("--platform", "builds one platform at a time", "Build each platform by itself");
  checkOutputs(exporters.map(({ type }) => type));
  if (exporters.some(({ attributes }) => Object.keys(attributes).some((name) => name.startsWith("annotation"))))
    throw needsBuildKit("--annotation", "writes no annotations", "Use --label");
};

/** Translates a request of buildx. Throws `unsupported` if it is not a plain build of a Dockerfile. */
export const solveStart = (frontend: string, options: Options, exporters: readonly Exporter[]): BuildStart => {
  checkOptions(frontend, options, exporters);
  const issues: Issue[] = [];
  const ulimits = listOf(options.ulimit).flatMap((written) => readUlimit("--ulimit", written, issues));
  throwIfInvalid("The build", issues);
  return BuildStart.fromPartial({
    dockerfile: options.filename ?? "",
    names: exporters.flatMap(({ attributes }) => listOf(attributes.name)),
    args: withPrefix(options, "build-arg:"),
    labels: withPrefix(options, "label:"),
    contexts: withPrefix(options, "context:"),
    target: options.target ?? "",
    platform: options.platform ?? "",
    // The value may name stages. Then the others run again too.
    noCache: options["no-cache"] !== undefined,
    pull: options["image-resolve-mode"] === "pull",
    hosts: listOf(options["add-hosts"]).map((host) => splitPair(host).join(":")),
    network: options["force-network-mode"] ?? "",
    shmSizeBytes: Math.max(0, Number(options["shm-size"]) || 0),
    ulimits,
  });
};
