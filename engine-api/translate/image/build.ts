// Builds in Docker's JSON: parameters of `POST /build`, and the lines of the classic builder.
import { fieldError } from "#base/errors.ts";
import { flagOf } from "#engine-api/http/query.ts";
import { fieldsOf } from "#engine-api/translate/fields.ts";
import { shortId } from "#engine-api/translate/image/errors.ts";
import { registryAuths } from "#engine-api/translate/image/registry-auth.ts";
import { type BuildImageResponse, BuildStart } from "#proto/gen/node.ts";
import { withLatest } from "#specs/image-filters.ts";

type Output = NonNullable<BuildImageResponse["output"]>;

const RED = "\u001b[91m";
const RESET = "\u001b[0m";

/** Reads a parameter with JSON. Throws `invalid` if it is something else. */
const jsonOf = (query: URLSearchParams, name: string): unknown => {
  const text = query.get(name);
  if (!text) return undefined;
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw fieldError("invalid", name, "it is not JSON", "Encode it as JSON", cause);
  }
};

/** Variables without a value have none here, as in Docker. */
const textsOf = (value: unknown): Record<string, string> =>
  Object.fromEntries(
    Object.entries(value ?? {}).filter((entry): entry is [string, string] => typeof entry[1] === "string"),
  );

const numberOf = (query: URLSearchParams, name: string): number =>
  Math.max(0, Math.trunc(Number(query.get(name))) || 0);

const isSet = (query: URLSearchParams, name: string): boolean =>
  !["", "0", "no", "false", "none"].includes((query.get(name) ?? "").toLowerCase());

/** "name:address", or the JSON of docker-py: {"name": "address"}. */
const hostsOf = (query: URLSearchParams): string[] =>
  query.getAll("extrahosts").flatMap((text) => {
    if (!text.startsWith("{")) return text.split(",").filter((host) => host !== "");
    return Object.entries(textsOf(jsonOf(new URLSearchParams({ extrahosts: text }), "extrahosts"))).map(
      ([name, address]) => `${name}:${address}`,
    );
  });

const ulimitsOf = (query: URLSearchParams): BuildStart["ulimits"] =>
  fieldsOf({ ulimits: jsonOf(query, "ulimits") })
    .objects("ulimits")
    .map((limit) => ({ name: limit.text("Name"), soft: limit.integer("Soft"), hard: limit.integer("Hard") }));

/** Translates the parameters of a build. @param credentials the header X-Registry-Config */
export const buildStart = (query: URLSearchParams, credentials: string | undefined): BuildStart => {
  if (query.get("cgroupparent"))
    throw fieldError("unsupported", "cgroupparent", "the node chooses the control groups of builds", "Leave it out");
  const network = query.get("networkmode") ?? "";
  return BuildStart.fromPartial({
    dockerfile: query.get("dockerfile") ?? "",
    names: query.getAll("t").filter((name) => name !== ""),
    args: textsOf(jsonOf(query, "buildargs")),
    labels: textsOf(jsonOf(query, "labels")),
    target: query.get("target") ?? "",
    platform: query.get("platform") ?? "",
    pull: isSet(query, "pull"),
    squash: isSet(query, "squash"),
    hosts: hostsOf(query),
    network: network === "default" ? "" : network,
    shmSizeBytes: numberOf(query, "shmsize"),
    memoryBytes: numberOf(query, "memory"),
    memorySwapBytes: query.get("memswap") === "-1" ? -1 : numberOf(query, "memswap"),
    cpuShares: numberOf(query, "cpushares"),
    cpuQuotaUs: numberOf(query, "cpuquota"),
    cpuPeriodUs: numberOf(query, "cpuperiod"),
    cpusetCpus: query.get("cpusetcpus") ?? "",
    cpusetMems: query.get("cpusetmems") ?? "",
    noCache: flagOf(query, "nocache"),
    ulimits: ulimitsOf(query),
    registryAuth: registryAuths(credentials),
  });
};

/** The types of the outputs that a client of BuildKit wants, such as "local". */
export const outputTypes = (query: URLSearchParams): string[] =>
  fieldsOf({ outputs: jsonOf(query, "outputs") })
    .objects("outputs")
    .map((output) => output.text("Type"));

/** The images that may be used as a cache. Undefined: all. */
export const cacheImages = (query: URLSearchParams): readonly string[] | undefined => {
  const images = jsonOf(query, "cachefrom");
  return Array.isArray(images) && images.length > 0 ? images : undefined;
};

/** The lines for one message. */
export const buildLines = (output: Output, names: readonly string[]): object[] => {
  const streams = (...texts: string[]): object[] => texts.map((stream) => ({ stream }));
  switch (output.$case) {
    case "step": {
      const { number, count, instruction, triggers, isTrigger } = output.value;
      if (isTrigger) return [];
      const notes = triggers === 0 ? [] : [`# Executing ${triggers} build trigger${triggers > 1 ? "s" : ""}\n`];
      return streams(`Step ${number}/${count} : ${instruction}`, "\n", ...notes);
    }
    case "cachedLayer":
      return streams(" ---> Using cache\n", ` ---> ${shortId(output.value)}\n`);
    case "layer":
      return streams(` ---> ${shortId(output.value)}\n`);
    case "stdout":
      return streams(output.value.toString());
    case "stderr":
      return streams(`${RED}${output.value}${RESET}`);
    // The classic builder has no SSH agents, and its clients are asked nothing.
    case "ssh":
    case "question":
    case "folder":
    case "wanted":
    case "failed":
      return [];
    case "stage":
      return [{ aux: { ID: output.value } }];
    case "image":
      return [
        { aux: { ID: output.value } },
        ...streams(`Successfully built ${shortId(output.value)}\n`),
        ...streams(...names.map((name) => `Successfully tagged ${withLatest(name)}\n`)),
      ];
  }
};
